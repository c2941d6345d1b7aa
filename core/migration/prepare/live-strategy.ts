/**
 * The `live` strategy. Like `snapshot`, it moves the whole ensemble, but the target replicates the source
 * (`core/zookeeper/relay/`). The target is started and verified while the source serves, so the pause does not grow
 * with the data.
 *
 * The rollback is the same in reverse. If the target has no leader, or a host is unreachable, the rollback uses a
 * snapshot.
 */
import { type Problem, Refusal } from "../../engine/errors";
import type { Route } from "../../engine/route";
import { formatServers, type Ensemble } from "../../zookeeper/server/ensemble";
import {
  checkContainersCanBlockClients,
  checkTargetNotStandalone,
  checkQuotaEnforcementMatches,
  checkAclSchemesSupported,
  findReplicationBlocker,
} from "../preflight/check-live";
import { checkReservedAddress } from "../preflight/check-reserved-address";
import {
  formatSessionLossWarnings,
  mayLeaveDeadSessionsOpen,
  formatDeadSessionsWarning,
} from "../../zookeeper/steps/cutover/keep-sessions";
import { checkFirewalls, collectReloadWarnings } from "../../zookeeper/server/port-rule";
import { isManaged, type MigrationArgs } from "../state/args";
import type { MigrationContext } from "../state/context";
import { describeNewestSnapshot, checkSource, reviewTree, snapshot } from "./snapshot-strategy";
import { memoizePerObservation, type MigrationFacts } from "../preflight/facts";
import { checkReplicationCanKeepUp } from "../preflight/load";
import { estimateCutoverPause, warnOfShortSessions } from "../plan/pause-limit";
import type { Strategy } from "./strategy";
import { tryQuorumPort } from "../preflight/try-quorum-port";
import { getConsumerDriver } from "../../consumers/drivers";
import { hasExpiringZnodes } from "../../zookeeper/protocol/files/tree-summary";
import { buildConsumerMove, isForwardedDuringMove } from "../state/consumers";
import { collectRebootWarnings } from "../../zookeeper/steps/forwarding/try-forwarding";
import { checkNoIpAcls } from "../../zookeeper/steps/seed/server-limits";
import { listServersWithExpiryMode } from "../../zookeeper/server/expiry";

export const live: Strategy = {
  ...snapshot,
  check: (args, facts) => [...checkSource(args, facts), ...checkSettingsAllowLive(args, facts)],
  async review(context, facts, route) {
    const { args } = context;
    const problems = await checkHosts(context, facts);
    if (problems.length > 0) throw new Refusal(problems);
    const review = await reviewTree(context, facts);
    const ending =
      args.acceptForeignClients && !route.forwards ? await formatSessionLossWarnings(facts.source) : [];
    const restarted = facts.consumers
      .filter((state) => !isForwardedDuringMove(buildConsumerMove(args, state, route)))
      .map(({ consumer }) => consumer.name);
    const endsSessions =
      restarted.length > 0 || args.consumers.some((consumer) => getConsumerDriver(consumer).listSessions);
    const ofConsumers = endsSessions ? ["sessions and ephemerals of the consumers"] : [];
    const ofRestarted = restarted.length > 0 ? `; for ${restarted.join(", ")} until repointed` : "";
    const estimate = await estimateCutoverPause(facts);
    return {
      ...review,
      cannotMove: [...ofConsumers, ...review.cannotMove, ...ending],
      size: `${review.size}; replicated live, before writes pause`,
      pause: `at most ${args.maxPauseSeconds} s, whatever the data${ofRestarted}`,
      measuredPause: estimate && `${estimate}${ofRestarted}`,
      pauseParts: undefined,
      warnings: [
        ...(await warnOfShortSessions(args, facts)),
        ...collectWarnings({ args, route }, facts.source, await mayHaveExpiringZnodes(context, facts)),
        ...(await Promise.all([facts.target, facts.source].map(collectReloadWarnings))).flat(),
        ...(route.forwards ? await collectRebootWarnings(facts.source) : []),
      ],
    };
  },
};

export async function checkForwardedAcls(
  { runtime }: Pick<MigrationContext, "runtime">,
  facts: MigrationFacts,
): Promise<Problem[]> {
  const tree = await describeNewestSnapshot(runtime, facts);
  return tree ? checkNoIpAcls(formatServers(facts.source), tree) : [];
}

async function mayHaveExpiringZnodes(
  { runtime }: Pick<MigrationContext, "runtime">,
  facts: MigrationFacts,
): Promise<boolean> {
  if (facts.standby) return (await listServersWithExpiryMode(facts.target, "suspended")).length > 0;
  const tree = await describeNewestSnapshot(runtime, facts);
  return tree !== undefined && hasExpiringZnodes(tree);
}

function collectWarnings(
  { args: { source: written, acceptForeignClients }, route }: { args: MigrationArgs; route: Route },
  source: Ensemble,
  isExpiring: boolean,
): string[] {
  const supervisors = isManaged(written) ? [] : Object.values(written.supervisors ?? {});
  const other = isExpiring ? supervisors.find(({ kind }) => kind !== "systemd") : undefined;
  const why =
    findReplicationBlocker(source) ??
    (other && `under ${other.kind}, the old servers would delete containers while replicating`);
  const rollbackKeepsSessions = !why && (acceptForeignClients || route.forwards);
  return [
    ...(isExpiring ? [ROLLING_RESTART_WARNING] : []),
    ...(why ? [`a rollback is by snapshot, with a longer pause, and ends all sessions: ${why}`] : []),
    ...(rollbackKeepsSessions && mayLeaveDeadSessionsOpen(source)
      ? [formatDeadSessionsWarning("a rollback")]
      : []),
  ];
}

const ROLLING_RESTART_WARNING =
  "there are container or TTL znodes: after the move, the new servers are restarted one at a time, with one election";

/** Returns the problems that rule out a live move but not a snapshot move. */
export async function checkLiveSupport(
  context: Pick<MigrationContext, "runtime" | "args">,
  facts: MigrationFacts,
): Promise<Problem[]> {
  const problems = checkSettingsAllowLive(context.args, facts);
  return problems.length > 0 ? problems : checkHosts(context, facts);
}

function checkSettingsAllowLive({ target }: MigrationArgs, { ensemble, clients }: MigrationFacts): Problem[] {
  return [
    ...checkContainersCanBlockClients(ensemble, clients.named),
    ...checkTargetNotStandalone(target),
    ...checkQuotaEnforcementMatches(ensemble, target),
  ];
}

const checkHosts = memoizePerObservation(checkHostsAllowLiveUncached);

async function checkHostsAllowLiveUncached(
  { runtime, args }: Pick<MigrationContext, "runtime" | "args">,
  facts: MigrationFacts,
): Promise<Problem[]> {
  const { source, target } = facts;
  const tree = await describeNewestSnapshot(runtime, facts);
  return [
    ...(tree ? checkAclSchemesSupported(formatServers(source), tree, args.target) : []),
    ...(await checkReplicationCanKeepUp(facts)),
    // Check both sides, because the rollback needs the firewall too.
    ...(await checkFirewalls([...source.servers, ...target.servers])),
    ...(findReplicationBlocker(source) ? [] : await tryQuorumPort(source, facts.ensemble)),
    ...(await checkReservedAddress(
      findReplicationBlocker(source) ? source.selectServers([]) : source,
      args.target,
    )),
  ];
}
