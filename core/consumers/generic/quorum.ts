/**
 * We cannot know whether a generic program needs a quorum of its own hosts, so we assume that it does. If some hosts are
 * down already, restarting a batch of the others must then not leave most hosts out of service. The rule is applied twice:
 * the preview warns of such an outage, and each restart is refused if hosts have gone down since.
 */
import { listHostNames } from "../../arguments/hosts";
import { findDownHosts } from "../down-hosts";
import type { ConsumerContext, HostContext } from "../driver";
import type { MissingStandIns } from "../steps/service-health";
import type { GenericArgs } from "./args";
import { chooseBatchSize } from "./batches";
import type { RestartRisk } from "./observe";

/** Quorums are rarely larger. In a fleet, probing every host before every restart would take quadratic work. */
const MAX_PROBED_HOSTS = 7;

/** For the preview. The hosts that are down are known already, so this probes nothing, and needs no limit on their number. */
export function predictQuorumOutages({
  consumer,
  downHosts = [],
}: ConsumerContext<GenericArgs>): RestartRisk[] {
  // During planning, the hosts that are down have been removed from `consumer.hosts`.
  const upHosts = listHostNames(consumer.hosts);
  if (downHosts.length === 0) return [];
  const hostCount = upHosts.length + downHosts.length;
  if (!losesMajority(consumer, { hostCount, downCount: downHosts.length })) return [];
  return upHosts.map((host) => ({
    host,
    outage: "most hosts are out of service, which stops a service that needs a quorum",
  }));
}

/**
 * For the moment before a restart. The caller refuses the restart only because of the hosts that the result lists. So if no
 * host is down, even a single host or a large batch may restart.
 * @returns undefined if a majority remains, or the program has too many hosts to probe
 */
export async function findDownHostsThatBreakQuorum({
  runtime,
  consumer,
}: HostContext<GenericArgs>): Promise<MissingStandIns | undefined> {
  const allHosts = listHostNames(consumer.hosts);
  if (allHosts.length > MAX_PROBED_HOSTS) return undefined;
  const downHosts = await findDownHosts(runtime, allHosts);
  if (!losesMajority(consumer, { hostCount: allHosts.length, downCount: downHosts.length })) return undefined;
  return { downHosts, mayLoseWrites: false };
}

/** Whether the hosts that are down, together with one batch that restarts, are more than half of all hosts. */
function losesMajority(
  consumer: GenericArgs,
  { hostCount, downCount }: { readonly hostCount: number; readonly downCount: number },
): boolean {
  const unavailableCount = downCount + chooseBatchSize(consumer, { isRolling: true });
  return unavailableCount > hostCount / 2;
}
