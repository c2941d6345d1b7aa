/**
 * Opens the destination of a move to clients, as part of the commit (`commit.ts`). Writes are paused meanwhile, so this
 * waits only for a quorum of the servers. The steps after the commit check the remaining servers.
 */
import { runUntilEnough } from "../../../engine/enough";
import { MigrationError } from "../../../engine/errors";
import { advise, repair, SAME_COMMAND } from "../../../engine/remedy";
import { listServerNames, type Ensemble, type Server } from "../../server/ensemble";
import { admitClients } from "../../server/fence/open";
import { awaitConfirmedWrite } from "../../server/probe";
import type { RuntimeContext } from "../definition/runtime";
import { STRAGGLER_TIMEOUT_MS } from "../fence/ensemble-fence";

/**
 * How long to wait for the destination to confirm a test write. If it does not, the steps after the commit repair it,
 * so a longer wait would only delay them.
 */
export const CONFIRM_TIMEOUT_MS = 10_000;

interface Opening {
  /** The servers of the destination that the move has started. */
  readonly servers: readonly Server[];
  /** Whether a firewall rule has kept clients out of those servers. */
  readonly isClosed: boolean;
}

/**
 * Removes what keeps clients out of the servers: the firewall rule if `isClosed`, and any forwarding that an earlier
 * move has left on their hosts.
 * @returns the servers that are open now
 * @throws DestinationNotOpened if they are too few to serve
 */
export async function openDestination(
  { runtime, to }: { readonly runtime: RuntimeContext; readonly to: Ensemble },
  { servers, isClosed }: Opening,
): Promise<Server[]> {
  const { results, failures } = await runUntilQuorum(to, servers, (server) =>
    admitClients(server, { isClosed }),
  );
  const openServers = [...results.keys()];
  // If the operator rolls back an interrupted move, that move is finished first. The destination may be lost by then,
  // which must not block the rollback.
  const isFinishedOnlyToRollBack = runtime.state.isLeavingDestination;
  if (isFinishedOnlyToRollBack) return openServers;
  if (!(await canServeClients(to, openServers))) throw new DestinationNotOpened(to, failures);
  return openServers;
}

/**
 * Whether enough servers are open to clients. A minority can be enough, because a server that could not be opened, for
 * example since its host has lost SSH, may still vote. That case is proved by a write. The mode that a server reports
 * would prove nothing, because a server keeps its mode for `syncLimit` after its peers were frozen.
 */
export async function canServeClients(to: Ensemble, open: readonly Server[]): Promise<boolean> {
  if (to.includesQuorum(open)) return true;
  return open.length > 0 && (await awaitConfirmedWrite(open, CONFIRM_TIMEOUT_MS)) !== undefined;
}

/** Runs `work` on the servers at once. As soon as a quorum of `to` is done, it waits only briefly for the others. */
export function runUntilQuorum<Result>(
  to: Ensemble,
  servers: readonly Server[],
  work: (server: Server) => Promise<Result>,
) {
  return runUntilEnough(servers, work, {
    isEnough: (done) => to.includesQuorum(done),
    graceMs: STRAGGLER_TIMEOUT_MS.paused,
  });
}

/** Too few servers of the destination have opened, and no client was sent there. */
export class DestinationNotOpened extends MigrationError {
  constructor({ side }: Ensemble, failures: ReadonlyMap<Server, MigrationError>) {
    const hosts = listServerNames({ servers: [...failures.keys()] });
    const reasons = [...failures.values()].map(({ text }) => text);
    super("destination-not-opened", [`the ${side} could not be opened to clients.`, ...reasons].join("\n"), {
      advice: advise`${"\n"}Repair ${repair(hosts, hosts.join(", "))}, and run ${SAME_COMMAND} again.`,
    });
  }
}
