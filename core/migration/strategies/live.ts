/**
 * Moves the whole ensemble, like `snapshot`, but the target follows the source live (`core/zookeeper/live/`). We start
 * and check the target while the source serves, so no part of the pause grows with the data.
 *
 * The way back is the same in the other direction. If the side that is left has no leader any more, or a host cannot
 * be reached, the way back is by snapshot.
 */
import { z } from "zod";
import type { Complaint } from "../../engine/errors";
import { Refusal } from "../../engine/errors";
import type { Plan } from "../../engine/step";
import { checkReservedAddress } from "../../zookeeper/live/check-reserved-address";
import { complainFirewalls } from "../../zookeeper/live/port-rule";
import {
  checkSecurePorts,
  complainDoors,
  complainQuotas,
  complainTree,
} from "../../zookeeper/live/complain-live";
import { followOrigin } from "../../zookeeper/live/follow-step";
import { sayEndingSessions } from "../../zookeeper/live/kept-sessions";
import { sayServers } from "../../zookeeper/side";
import type { Context } from "../context";
import type { MigrationDesired } from "../desired";
import { describeNewest, moveAll, oncePerObservation, reviewTree } from "./snapshot";
import type { ForwardFacts, Strategy, StrategyKind } from "./strategy";

export const live = {
  name: "live",
  schema: z.literal("live"),
  description: "live (everything, with a brief pause)",
  // A client that knows both ensembles would lose its session on a new one that is still empty.
  startsWithData: true,
  create: () => moveLive,
} satisfies StrategyKind<"live">;

const base = moveAll({ follows: true });

const moveLive: Strategy = {
  ...base,
  says: "live",
  keepsSessions: true,
  expectedInstead: ({ fence }) =>
    fence === "stopSource"
      ? undefined
      : "snapshot where the fence is consumersOnly: live ends with the source's last transaction",
  complain: (desired, facts) => [...base.complain(desired, facts), ...complainSettings(desired, facts)],
  async review(context, facts) {
    const { world, desired } = context;
    const complaints = await complainHosts(context, facts);
    if (complaints.length > 0) throw new Refusal(complaints);
    const review = reviewTree(context, facts, await describeNewest(world, facts));
    const ending = desired.acceptForeignClients ? await sayEndingSessions(world, facts.source) : [];
    return {
      ...review,
      cannotMove: ["sessions and ephemerals of the consumers", ...review.cannotMove, ...ending],
      size: `${review.size}; the target follows live, before writes pause`,
      pause: "about 4 s, whatever the data; about 10 s for consumers that have to be restarted",
    };
  },
};

export function isFollowing(plan: Plan): boolean {
  return followOrigin.argsIn(plan) !== undefined;
}

/** Everything that speaks against following live, and not against moving by snapshot. */
export async function complainFollowing(
  context: Pick<Context, "world" | "desired">,
  facts: ForwardFacts,
): Promise<Complaint[]> {
  const complaints = complainSettings(context.desired, facts);
  return complaints.length > 0 ? complaints : complainHosts(context, facts);
}

function complainSettings({ target }: MigrationDesired, { ensemble }: ForwardFacts): Complaint[] {
  return [
    ...complainDoors(ensemble, target),
    ...checkSecurePorts(ensemble, target),
    ...complainQuotas(ensemble, target),
  ];
}

const complainHosts = oncePerObservation(lookAtHosts);

async function lookAtHosts(
  { world, desired }: Pick<Context, "world" | "desired">,
  facts: ForwardFacts,
): Promise<Complaint[]> {
  const { source, target } = facts;
  const tree = await describeNewest(world, facts);
  // We check both sides, because the way back needs the same.
  const hosts = [...source.servers, ...target.servers].map(({ name }) => world.host(name));
  return [
    ...(tree ? complainTree(sayServers(source), tree, desired.target) : []),
    ...(await complainFirewalls(hosts)),
    ...(await checkReservedAddress(world, facts.source, desired.target)),
  ];
}
