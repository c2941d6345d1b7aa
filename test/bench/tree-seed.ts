/** Creates trees with bare multis, as fast as this client can. We compare the rate of a copy with this rate. */
import type { MultiOp, ZooKeeperClient } from "../../core/zookeeper/protocol/client";
import { createNamespace, type Namespace } from "../../core/zookeeper/tree";
import { createConnector } from "../../core/zookeeper/protocol/client/connect";
import { createLoopbackDialler, type Ensemble } from "./ensemble";

export interface TreeShape {
  /** Total number, including the root and the parents. */
  readonly znodes: number;
  readonly dataBytes: number;
}

const BATCH = 500;
const IN_FLIGHT = 8;
const CHILDREN = 1_000;

/** @param servers how many of the ensemble's servers to use; all by default */
export function toNamespace({ name, hosts }: Ensemble, servers = hosts.length): Namespace {
  return createNamespace({
    name,
    servers: hosts.slice(-servers).map((host) => createConnector({ host, port: 0 })),
  });
}

/** Creates a namespace for the ensemble whose servers are given as `127.0.0.1:PORT`. */
export function createNamespaceFromAddresses(name: string, servers: readonly string[]): Namespace {
  const hosts = servers.map((server) => createLoopbackDialler(server, Number(server.split(":")[1])));
  return createNamespace({ name, servers: hosts.map((host) => createConnector({ host, port: 0 })) });
}

/** Creates a tree of the given shape under `root`. @returns the elapsed seconds */
export async function seedTree(endpoint: Namespace, root: string, shape: TreeShape): Promise<number> {
  const client = await endpoint.open();
  try {
    const began = performance.now();
    await writeInBatches(client, generateCreateOps(root, shape));
    return (performance.now() - began) / 1000;
  } finally {
    await client.close();
  }
}

/** Sends several batches at once. A session keeps requests in order, so children need not wait for their parents. */
async function writeInBatches(client: ZooKeeperClient, operations: Generator<MultiOp>): Promise<void> {
  const writeBatches = async () => {
    for (let batch = takeBatch(operations); batch.length > 0; batch = takeBatch(operations))
      await client.multi(batch);
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, writeBatches));
}

function takeBatch(operations: Generator<MultiOp>): MultiOp[] {
  const batch: MultiOp[] = [];
  while (batch.length < BATCH) {
    const next = operations.next();
    if (next.done) break;
    batch.push(next.value);
  }
  return batch;
}

function* generateCreateOps(root: string, { znodes, dataBytes }: TreeShape): Generator<MultiOp> {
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
