/**
 * Determines which meta servers are running by inspecting their hosts, because a query to a stopped meta ends only with
 * a timeout.
 */
import { HostUnreachable, ifDeclared, UnknownHost } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { splitHostAndPort } from "../../host/host-and-port";
import { isAcceptingConnections } from "../../host/sockets";
import { observePortFree } from "../../zookeeper/server/stop-server";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";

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
  const states = await Promise.all(metas.map((meta) => observeMetaState(runtime, meta)));
  const running = metas.filter((_, index) => states[index] === "runs");
  if (running.length > 0) return running;
  const unseen = metas.filter((_, index) => states[index] === "out of reach");
  const witness = metas.find((_, index) => states[index] === "stopped");
  if (!witness) return unseen;
  const answers = await Promise.all(
    unseen.map((meta) => isReachableFromHost(runtime.host(witness.name), meta)),
  );
  return unseen.filter((_, index) => answers[index]);
}

/** Tries each of the meta's `names` (`host:port`), because the host may resolve only some of them. */
async function isReachableFromHost(
  host: Host,
  { port, names }: { readonly port: number; readonly names: readonly string[] },
): Promise<boolean> {
  const addresses = names.map((name) => splitHostAndPort(name)[0]);
  return (
    await Promise.all(addresses.map((address) => isAcceptingConnections({ host, port, address }, 3000)))
  ).includes(true);
}

async function observeMetaState(
  runtime: RuntimeContext,
  { name, port }: MetaPort,
): Promise<"runs" | "stopped" | "out of reach" | "not declared"> {
  try {
    return (await observePortFree({ host: runtime.host(name), port })).done ? "stopped" : "runs";
  } catch (error) {
    if (error instanceof UnknownHost) return "not declared";
    if (error instanceof HostUnreachable) return "out of reach";
    throw error;
  }
}
