/** Creates trees with bare multis, as fast as this client can. We compare the rate of a copy with this rate. */
import type { MultiOp, ZooKeeperClient } from "../../core/zookeeper/protocol/client";
import { namespaceOn, type Namespace } from "../../core/zookeeper/tree";
import { serverAt } from "../../core/zookeeper/protocol/client/connect";
import { localHost, type Ensemble } from "./ensemble";

export interface Shape {
  /** Total number, including the root and the parents. */
  readonly znodes: number;
  readonly dataBytes: number;
}

const BATCH = 500;
const IN_FLIGHT = 8;
const CHILDREN = 1_000;

/** @param servers how many of the ensemble's servers to use; all by default */
export function endpointOf({ name, hosts }: Ensemble, servers = hosts.length): Namespace {
  return namespaceOn({ name, servers: hosts.slice(-servers).map((host) => serverAt({ host, port: 0 })) });
}

/** An ensemble given only by its servers, each `127.0.0.1:PORT`. */
export function endpointAt(name: string, servers: readonly string[]): Namespace {
  const hosts = servers.map((server) => localHost(server, Number(server.split(":")[1])));
  return namespaceOn({ name, servers: hosts.map((host) => serverAt({ host, port: 0 })) });
}

/** Creates a tree of the given shape under `root`. @returns the elapsed seconds */
export async function fill(endpoint: Namespace, root: string, shape: Shape): Promise<number> {
  const client = await endpoint.open();
  try {
    const began = performance.now();
    await writeAll(client, creates(root, shape));
    return (performance.now() - began) / 1000;
  } finally {
    await client.close();
  }
}

/** A session keeps the order of its requests, so we can send children before their parents are acknowledged. */
async function writeAll(client: ZooKeeperClient, operations: Generator<MultiOp>): Promise<void> {
  const worker = async () => {
    for (let batch = take(operations); batch.length > 0; batch = take(operations)) await client.multi(batch);
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, worker));
}

function take(operations: Generator<MultiOp>): MultiOp[] {
  const batch: MultiOp[] = [];
  while (batch.length < BATCH) {
    const next = operations.next();
    if (next.done) break;
    batch.push(next.value);
  }
  return batch;
}

function* creates(root: string, { znodes, dataBytes }: Shape): Generator<MultiOp> {
  const data = Buffer.alloc(dataBytes, "x");
  let left = znodes - 1;
  yield { kind: "create", path: root, data: null };
  for (let group = 0; left > 0; group++) {
    const parent = `${root}/group${String(group).padStart(4, "0")}`;
    yield { kind: "create", path: parent, data: null };
    left--;
    for (let child = 0; child < CHILDREN && left > 0; child++, left--)
      yield { kind: "create", path: `${parent}/node${String(child).padStart(5, "0")}`, data };
  }
}
