/**
 * Moves the whole ensemble, like `snapshot`, but the target follows the source live (`core/zookeeper/live/`). We start
 * and check the target while the source serves, so no part of the pause grows with the data.
 *
 * The rollback is the same in the other direction. If the side that is left has no leader any more, or a host cannot
 * be reached, the rollback is by snapshot.
 */
import { type Problem, Refusal } from "../../engine/errors";
import { formatServers } from "../../zookeeper/ensemble";
import { checkSecurePorts, checkQuorumPorts, checkQuotas, checkTree } from "../../zookeeper/live/check-live";
import { checkReservedAddress } from "../../zookeeper/live/check-reserved-address";
import { formatEndingSessions } from "../../zookeeper/live/kept-sessions";
import { checkFirewalls } from "../../zookeeper/live/port-rule";
import type { MigrationArgs } from "../args";
import type { Context } from "../context";
import { describeNewest, checkSource, oncePerObservation, reviewTree, snapshot } from "./snapshot";
import type { ForwardFacts } from "../preflight/facts";
import type { Strategy } from "./strategy";

export const live: Strategy = {
  ...snapshot,
  check: (args, facts) => [...checkSource(args, facts), ...checkSettings(args, facts)],
  async review(context, facts) {
    const { runtime, args } = context;
    const problems = await checkHosts(context, facts);
    if (problems.length > 0) throw new Refusal(problems);
    const review = reviewTree(context, facts, await describeNewest(runtime, facts));
    const ending = args.acceptForeignClients ? await formatEndingSessions(facts.source) : [];
    return {
      ...review,
      cannotMove: ["sessions and ephemerals of the consumers", ...review.cannotMove, ...ending],
      size: `${review.size}; the target follows live, before writes pause`,
      pause: "about 4 s, whatever the data; about 10 s for consumers that have to be restarted",
      pauseParts: undefined,
    };
  },
};

/** Everything that speaks against following live, and not against moving by snapshot. */
export async function checkFollowing(
  context: Pick<Context, "runtime" | "args">,
  facts: ForwardFacts,
): Promise<Problem[]> {
  const problems = checkSettings(context.args, facts);
  return problems.length > 0 ? problems : checkHosts(context, facts);
}

function checkSettings({ target }: MigrationArgs, { ensemble }: ForwardFacts): Problem[] {
  return [
    ...checkQuorumPorts(ensemble, target),
    ...checkSecurePorts(ensemble, target),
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
  // We check both sides, because the rollback needs the same.
  const hosts = [...source.servers, ...target.servers].map(({ host }) => host);
  return [
    ...(tree ? checkTree(formatServers(source), tree, args.target) : []),
    ...(await checkFirewalls(hosts)),
    ...(await checkReservedAddress(facts.source, args.target)),
  ];
}
