/**
 * Determines which Pegasus meta servers ("metas") are running by inspecting their hosts, because a query to a stopped
 * meta ends only with a timeout.
 */
import { filterConcurrently, requestEach } from "../../engine/concurrently";
import { HostUnreachable, ifDeclared, UnknownHost } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { isAcceptingConnections } from "../../host/dial-with-deadline";
import { splitHostAndPort } from "../../host/host-and-port";
import { defineScript } from "../../host/script";
import { findListeners } from "../../host/sockets";
import { observePortFree } from "../../zookeeper/server/stop-server";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";

const CONNECT_TIMEOUT_MS = 3000;

type MetaState = "runs" | "stopped" | "out of reach" | "not declared";

export interface MetaPort {
  /** The name of the meta's host. */
  readonly name: string;
  readonly port: number;
}

/** Whether no meta runs. A meta that was removed from the arguments counts as down. */
export async function areAllMetasDown(runtime: RuntimeContext, metas: readonly MetaPort[]): Promise<boolean> {
  const findings = await Promise.all(
    metas.map(({ name, port }) =>
      ifDeclared(async () => observePortFree({ host: runtime.host(name), port })),
    ),
  );
  return findings.every((observation) => observation?.done ?? true);
}

/**
 * Selects the running metas, because the shell would try for minutes to reach a stopped meta. If none is known to run,
 * falls back to the metas on unreachable hosts that accept connections from another meta's host.
 */
export async function selectQueryableMetas<M extends MetaPort & { readonly names: readonly string[] }>(
  runtime: RuntimeContext,
  metas: readonly M[],
): Promise<readonly M[]> {
  const states = await requestEach(metas, (meta) => observeMetaState(runtime, meta));
  const selectMetas = (wantedState: MetaState) =>
    states.filter(([, state]) => state === wantedState).map(([meta]) => meta);
  const runningMetas = selectMetas("runs");
  if (runningMetas.length > 0) return runningMetas;
  const unreachableMetas = selectMetas("out of reach");
  // The host of a stopped meta has just answered, so it can try to connect to the others.
  const [witness] = selectMetas("stopped");
  if (!witness) return unreachableMetas;
  return filterConcurrently(unreachableMetas, (meta) =>
    isReachableFromHost(runtime.host(witness.name), meta),
  );
}

/** Tries each of the meta's `names` (`host:port`), because the host may resolve only some of them. */
async function isReachableFromHost(
  host: Host,
  { port, names }: { readonly port: number; readonly names: readonly string[] },
): Promise<boolean> {
  const addresses = names.map((name) => splitHostAndPort(name)[0]);
  const attempts = addresses.map((address) =>
    isAcceptingConnections({ host, port, address }, CONNECT_TIMEOUT_MS),
  );
  return (await Promise.all(attempts)).includes(true);
}

async function observeMetaState(runtime: RuntimeContext, { name, port }: MetaPort): Promise<MetaState> {
  try {
    return (await observePortFree({ host: runtime.host(name), port })).done ? "stopped" : "runs";
  } catch (error) {
    if (error instanceof UnknownHost) return "not declared";
    if (error instanceof HostUnreachable) return "out of reach";
    throw error;
  }
}

/** Returns for how many seconds the meta on this port has run, or 0 if it is stopped. */
export async function observeUptime(host: Host, port: number): Promise<number> {
  const [listener] = await findListeners({ host, port });
  return listener?.pid === undefined ? 0 : host.query(readProcessAge, { pid: listener.pid });
}

export const readProcessAge = defineScript<{ pid: number }>(
  __dirname,
  "scripts/read-process-age.sh",
).returning(({ stdout }) => Number(stdout));
