/**
 * Strategy `auto`, the default: the new ensemble follows the old one live if both can, so that writes pause for seconds
 * only. Otherwise the data is moved by snapshot, and the preview says why.
 */
import { z } from "zod";
import { StepFailed } from "../../../engine/execute";
import { closePort } from "../../../zookeeper/live/close-port";
import { followOrigin } from "../../../zookeeper/live/follow-step";
import { keepSessions } from "../../../zookeeper/live/kept-sessions";
import { handOver } from "../../../zookeeper/snapshot/hand-over";
import { TakenBack, WayBackRefused } from "../guard";
import { complainFollowing, isFollowing, live } from "./live";
import { snapshot } from "./snapshot";
import type { Choose, StrategyKind } from "./strategy";

export const auto = {
  name: "auto",
  schema: z.literal("auto"),
  description: "auto (live where that is possible)",
  // Until the hosts were asked, it is the best strategy that the fence allows.
  create: (_argument, fence) => ({ ...(fence === "stopSource" ? live : snapshot).create(), choose }),
} satisfies StrategyKind<"auto">;

const choose: Choose = {
  async forward(context, facts) {
    if (context.desired.fence !== "stopSource") return { strategy: snapshot.name };
    const [reason] = await complainFollowing(context, facts);
    if (!reason) return { strategy: live.name };
    return { strategy: snapshot.name, instead: `${reason.where}: ${reason.found}` };
  },
  asIn: (plan) => (isFollowing(plan) ? live.name : snapshot.name),
  afterFailure(plan, error) {
    if (!isFollowing(plan) || !onlyFollowingFailed(error)) return undefined;
    return {
      strategy: snapshot.name,
      says: "the new ensemble cannot follow the old one live: moving by snapshot instead",
    };
  },
};

/** Whether only following live has failed, and nobody has noticed. */
function onlyFollowingFailed(error: unknown): boolean {
  const isUnnoticed = (error instanceof TakenBack || error instanceof WayBackRefused) && !error.hadFenced;
  if (!isUnnoticed) return false;
  return error.cause instanceof StepFailed && ONLY_TO_FOLLOW.includes(error.cause.step.kind);
}

/** Handing over refuses container and TTL znodes if the new ensemble is to follow. */
const ONLY_TO_FOLLOW = [closePort, keepSessions, followOrigin, handOver].map(({ kind }) => kind);
