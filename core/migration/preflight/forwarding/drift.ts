/**
 * Compares the forwarding that each host has with the forwarding that it should have. After a live move, the hosts of the
 * stopped ensemble should proxy their client port to the other ensemble, and no other host should. A reboot or a reload of
 * the firewall may have removed the forwarding since, and a replaced member may have made it outdated. `repair.ts`
 * decides whether missing forwarding may be restored.
 */
import { askEach, RETHROW_FAILED, selectConfirmed } from "../../../engine/ask";
import type { Problem } from "../../../engine/errors";
import { observeOnce, prefetch } from "../../../engine/observation";
import { reportFailureUnlessDown } from "../../../host/reachable";
import type { EnsemblePair, Server } from "../../../zookeeper/server/ensemble";
import { buildForwardingSpec } from "../../../zookeeper/server/forwarding-pairs";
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

/** What was found for one server. "not needed" means that it rightly does not forward. */
type Verdict = "intact" | "missing" | "unwanted" | "not needed";

/** Leaves out the hosts that are down. Never contacts the hosts of a finalized migration. */
export async function findForwardingDrift(context: MigrationContext): Promise<ForwardingDrift> {
  const { runtime, history } = context;
  const hasForwarded = !history.finalized && history.runs.some(({ plan }) => plan.route?.forwards);
  if (!hasForwarded) return { kept: [], missing: [], unwanted: [], unobserved: [] };

  const wanted = findForwardingPair(context);
  const servers = [...runtime.ensemble("source").servers, ...runtime.ensemble("target").servers];
  const classifyAll = () => askEach(servers, (server) => classifyServer(server, wanted), RETHROW_FAILED);
  // Within `observeOnce`, reads are cached, so that a read which is repeated costs no second round trip.
  const answers = await observeOnce(classifyAll);
  const failures = await Promise.all(
    answers.map(([{ host }, answer]) => reportFailureUnlessDown(host, "its forwarding", answer)),
  );
  const select = (verdict: Verdict) => selectConfirmed(answers, (observed) => observed === verdict);
  return {
    kept: select("intact"),
    missing: select("missing"),
    unwanted: select("unwanted"),
    unobserved: failures.flat(),
  };
}

/** @param wanted the hosts of `wanted.from` should forward to `wanted.to`. Undefined if no host should forward */
function classifyServer(server: Server, wanted: EnsemblePair | undefined): Promise<Verdict> {
  const shouldForward = wanted !== undefined && wanted.from.side === server.ensemble.side;
  return shouldForward ? classifyForwarder(server, wanted) : classifyNonForwarder(server);
}

async function classifyForwarder({ name, endpoint }: Server, wanted: EnsemblePair): Promise<Verdict> {
  const destinations = wanted.to.servers.map(({ address }) => address);
  const isOutdated = async () => isForwardingOutdated(buildForwardingSpec(wanted, name), destinations);
  // Start this read now, so that it shares a round trip with the next. The call further down gets the cached result.
  prefetch(isOutdated);
  // A host reports "kept" if it forwards, and also runs the process that restores the rules after a firewall reload.
  const isComplete = (await readForwardingState(endpoint)) === "kept";
  if (!isComplete) return "missing";
  return (await isOutdated()) ? "missing" : "intact";
}

async function classifyNonForwarder({ endpoint }: Server): Promise<Verdict> {
  return (await readForwardingState(endpoint)) === "none" ? "not needed" : "unwanted";
}
