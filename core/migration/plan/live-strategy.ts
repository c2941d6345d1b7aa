/**
 * The `live` strategy. Like `snapshot`, it moves the whole ensemble, but the target replicates the source
 * (`core/zookeeper/relay/`). The target is started and verified while the source serves, so the pause does not grow
 * with the data.
 *
 * The rollback is the same in reverse. If the target has no leader, or a host is unreachable, the rollback uses a
 * snapshot.
 */
import { type Problem, Refusal } from "../../engine/errors";
import { formatServers, type Ensemble } from "../../zookeeper/server/ensemble";
import {
  checkContainers,
  checkQuorumPort,
  checkQuotas,
  checkSchemes,
  whyCannotFollow,
} from "../preflight/check-live";
import { checkReservedAddress } from "../preflight/check-reserved-address";
import {
  formatEndingSessions,
  keepsDeadSessions,
  warnOfDeadSessions,
} from "../../zookeeper/steps/cutover/kept-sessions";
import { checkFirewalls } from "../../zookeeper/server/port-rule";
import { isManaged, type MigrationArgs } from "../state/args";
import type { Context } from "../state/context";
import { describeNewest, checkSource, reviewTree, snapshot } from "./snapshot-strategy";
import { oncePerObservation, type ForwardFacts } from "../preflight/facts";
import { checkLoad } from "./load";
import type { Strategy } from "./strategy";
import { tryQuorumPort } from "../preflight/try-quorum-port";
import { driverOf } from "../../consumers/drivers";
import { hasExpiring, type TreeSummary } from "../../zookeeper/protocol/files/tree-summary";
import type { ConsumerState } from "../../consumers/driver";
import { warnOfReboot } from "../../zookeeper/steps/forwarding/try-forwarding";
import { checkAddressAcls } from "../../zookeeper/steps/seed/unfit";

export const live: Strategy = {
  ...snapshot,
  check: (args, facts) => [...checkSource(args, facts), ...checkSettings(args, facts)],
  async review(context, facts, route) {
    const { args } = context;
    const problems = [
      ...(await checkHosts(context, facts)),
      ...(route.forwards ? await checkForwardedAcls(context, facts) : []),
    ];
    if (problems.length > 0) throw new Refusal(problems);
    const review = await reviewTree(context, facts);
    const ending =
      args.acceptForeignClients && !route.forwards ? await formatEndingSessions(facts.source) : [];
    const goesOn = ({ consumer }: ConsumerState) =>
      route.forwards && driverOf(consumer).keepsSession?.(consumer);
    const restarted = facts.consumers.filter((state) => !goesOn(state)).map(({ consumer }) => consumer.name);
    const ofConsumers = !facts.consumers.every(goesOn) ? ["sessions and ephemerals of the consumers"] : [];
    return {
      ...review,
      cannotMove: [...ofConsumers, ...review.cannotMove, ...ending],
      size: `${review.size}; replicated live, before writes pause`,
      pause: `about 4 s, whatever the data${restarted.length > 0 ? `; about 10 s for ${restarted.join(", ")}` : ""}`,
      pauseParts: undefined,
      warnings: [
        ...warningsOf(args, facts.source, await describeNewest(context.runtime, facts)),
        ...(route.forwards ? await warnOfReboot(facts.source) : []),
      ],
    };
  },
};

async function checkForwardedAcls(
  { runtime }: Pick<Context, "runtime">,
  facts: ForwardFacts,
): Promise<Problem[]> {
  const tree = await describeNewest(runtime, facts);
  return tree ? checkAddressAcls(formatServers(facts.source), tree) : [];
}

function warningsOf(
  { source: written, acceptForeignClients, forwardClientPort }: MigrationArgs,
  source: Ensemble,
  tree: TreeSummary | undefined,
): string[] {
  const isExpiring = tree !== undefined && hasExpiring(tree);
  const supervisors = isManaged(written) ? [] : Object.values(written.supervisors ?? {});
  const other = isExpiring ? supervisors.find(({ kind }) => kind !== "systemd") : undefined;
  const why =
    whyCannotFollow(source) ??
    (other && `under ${other.kind}, the old servers would delete containers while replicating`);
  const rollbackKeepsSessions = !why && (acceptForeignClients || forwardClientPort);
  return [
    ...(isExpiring ? [RESTARTS] : []),
    ...(why ? [`a rollback is by snapshot, with a longer pause, and ends all sessions: ${why}`] : []),
    ...(rollbackKeepsSessions && keepsDeadSessions(source) ? [warnOfDeadSessions("a rollback")] : []),
  ];
}

const RESTARTS =
  "there are container or TTL znodes: after the move, the new servers are restarted one at a time, with one election";

/** Returns the problems that rule out a live move but not a snapshot move. */
export async function checkFollowing(
  context: Pick<Context, "runtime" | "args">,
  facts: ForwardFacts,
): Promise<Problem[]> {
  const problems = checkSettings(context.args, facts);
  return problems.length > 0 ? problems : checkHosts(context, facts);
}

function checkSettings({ target }: MigrationArgs, { ensemble, clients }: ForwardFacts): Problem[] {
  return [
    ...checkContainers(ensemble, clients.named),
    ...checkQuorumPort(target),
    ...checkQuotas(ensemble, target),
  ];
}

const checkHosts = oncePerObservation(lookAtHosts);

async function lookAtHosts(
  { runtime, args }: Pick<Context, "runtime" | "args">,
  facts: ForwardFacts,
): Promise<Problem[]> {
  const { source, target } = facts;
  const tree = await describeNewest(runtime, facts);
  return [
    ...(tree ? checkSchemes(formatServers(source), tree, args.target) : []),
    ...(await checkLoad(facts)),
    // Check both sides, because the rollback needs the firewall too.
    ...(await checkFirewalls([...source.servers, ...target.servers])),
    ...(whyCannotFollow(source) ? [] : await tryQuorumPort(source, facts.ensemble)),
    ...(await checkReservedAddress(
      whyCannotFollow(source) && !source.mayForward ? source.only([]) : source,
      args.target,
    )),
  ];
}
