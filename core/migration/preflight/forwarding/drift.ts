/**
 * Observes whether the forwarding that a live move has left behind is still in place, and still leads to a server. After such a
 * move, the hosts of the stopped ensemble proxy their client port to the other one. `repair.ts` decides whether missing
 * forwarding may be restored.
 */
import { askEach, RETHROW_FAILED, selectConfirmed } from "../../../engine/ask";
import type { Problem } from "../../../engine/errors";
import { observeOnce, prefetch } from "../../../engine/observation";
import { findReachable, reportFailureUnlessDown } from "../../../host/reachable";
import { hasLeader } from "../../../zookeeper/protocol/srvr";
import { probePort } from "../../../zookeeper/protocol/try-port";
import { listServerNames, type EnsemblePair, type Server } from "../../../zookeeper/server/ensemble";
import { buildForwardingSpec, getForwardingDestination } from "../../../zookeeper/server/forwarding-pairs";
import { isForwardingOutdated, readForwardingState } from "../../../zookeeper/server/forwarding-rules";
import type { MigrationContext } from "../../state/context";
import { findForwardingPair } from "../../state/forwarding";

export interface ForwardingDrift {
  /** The servers whose hosts forward as they should, as far as those hosts can tell. */
  readonly kept: readonly Server[];
  /** The servers whose hosts lack some part of the forwarding, or have an outdated destination or limit. */
  readonly missing: readonly Server[];
  /** The servers whose hosts forward although they should not. */
  readonly unwanted: readonly Server[];
  /** One for each host that is up, but did not answer. */
  readonly unobserved: readonly Problem[];
}

/** Compares the reachable hosts with a settled migration. Never contacts the hosts of a finalized one. */
export async function findForwardingDrift(context: MigrationContext): Promise<ForwardingDrift> {
  const { runtime, history } = context;
  const hasForwarded = !history.finalized && history.runs.some(({ plan }) => plan.route?.forwards);
  if (!hasForwarded) return { kept: [], missing: [], unwanted: [], unobserved: [] };
  // The hosts of `move.from` should forward. Without such a move, no host should.
  const move = findForwardingPair(context);
  const servers = [...runtime.ensemble("source").servers, ...runtime.ensemble("target").servers];
  const classify = (server: Server) =>
    move?.from.side === server.ensemble.side ? classifyForwarder(server, move) : classifyNonForwarder(server);
  const answers = await observeOnce(() => askEach(servers, classify, RETHROW_FAILED));
  const failures = await Promise.all(
    answers.map(([{ host }, answer]) => reportFailureUnlessDown(host, "its forwarding", answer)),
  );
  const select = (verdict: Verdict) => selectConfirmed(answers, (observed) => observed === verdict);
  return {
    kept: select("kept"),
    missing: select("missing"),
    unwanted: select("unwanted"),
    unobserved: failures.flat(),
  };
}

/**
 * Detects that none of the forwarded addresses leads to a server any more.
 * @returns the hosts that are down or cut off, or none as long as one address works
 */
export async function findForwardingOutage(context: Omit<MigrationContext, "args">): Promise<string[]> {
  const move = findForwardingPair(context);
  if (!move) return [];
  const [reachable, statuses] = await Promise.all([
    findReachable(move.from.servers.map(({ host }) => host)),
    move.to.status({ quick: true }),
  ]);
  const serving = listServerNames({ servers: statuses.filter(hasLeader) });
  const isHostDown = (name: string) => !reachable.has(name) && !serving.includes(name);
  // A forwarded address needs its own host, the server that it leads to, and a working link between the two.
  const listBlockingHosts = async ({ name, host }: Server) => {
    const { name: destination, address } = getForwardingDestination(move, name);
    const down = [name, destination].filter(isHostDown);
    if (down.length > 0) return down;
    const { kind } = await probePort({ host, address, port: move.to.clientPort });
    return kind === "unanswered" ? [name] : [];
  };
  const blockingHostsByAddress = await Promise.all(move.from.servers.map(listBlockingHosts));
  const isEveryAddressBlocked = blockingHostsByAddress.every((hosts) => hosts.length > 0);
  return isEveryAddressBlocked ? [...new Set(blockingHostsByAddress.flat())] : [];
}

type Verdict = "kept" | "missing" | "unwanted" | "not needed";

/** For a server whose host should not forward. */
async function classifyNonForwarder({ endpoint }: Server): Promise<Verdict> {
  return (await readForwardingState(endpoint)) === "none" ? "not needed" : "unwanted";
}

/** For a server whose host should forward to `move.to`. */
async function classifyForwarder({ name, endpoint }: Server, move: EnsemblePair): Promise<Verdict> {
  const destinations = move.to.servers.map(({ address }) => address);
  const isOutdated = async () => isForwardingOutdated(buildForwardingSpec(move, name), destinations);
  // Begin the second read now, so that both share one round trip.
  prefetch(isOutdated);
  if ((await readForwardingState(endpoint)) !== "kept") return "missing";
  return (await isOutdated()) ? "missing" : "kept";
}
