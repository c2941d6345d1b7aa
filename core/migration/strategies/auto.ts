/**
 * Strategy `auto`, the default: the new ensemble follows the old one live if both can, so that writes pause for seconds
 * only. Otherwise the data is moved by snapshot, and the preview says why.
 *
 * Only the preview chooses. A move forward that cannot follow after all stops. A rollback goes on by snapshot, since
 * somebody may be waiting for it; its preview says so.
 */
import { z } from "zod";
import { StepFailed } from "../../engine/execute";
import { closePort } from "../../zookeeper/live/close-port";
import { followOrigin } from "../../zookeeper/live/follow-step";
import { keepSessions } from "../../zookeeper/live/kept-sessions";
import { distribute } from "../../zookeeper/snapshot/distribute";
import { isRefusal, RollbackRefused } from "../guard";
import { checkFollowing, isFollowing, live } from "./live";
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
  async forward(context, facts, reviewed) {
    if (context.desired.fence !== "stopSource") return { strategy: snapshot.name };
    if (reviewed === live.name) return { strategy: live.name };
    const [reason] = await checkFollowing(context, facts);
    if (!reason) return { strategy: reviewed === snapshot.name ? snapshot.name : live.name };
    return { strategy: snapshot.name, instead: `${reason.where}: ${reason.found}` };
  },
  warnOf: (plan) =>
    plan.operation.kind === "move" && plan.operation.to === "source" && isFollowing(plan)
      ? [
          "if the source cannot follow live, the rollback goes on by snapshot: a longer pause, and all sessions end",
        ]
      : [],
  asIn: (plan) => (isFollowing(plan) ? live.name : snapshot.name),
  afterFailure(plan, error) {
    if (!isFollowing(plan) || !onlyFollowingFailed(error)) return undefined;
    return {
      strategy: snapshot.name,
      says: "the new ensemble cannot follow the old one live: moving by snapshot instead",
    };
  },
};

/** Whether a rollback cannot follow live, and nobody has noticed. A lost host or a full disk is no such reason. */
function onlyFollowingFailed(error: unknown): boolean {
  if (!(error instanceof RollbackRefused) || error.hadFenced) return false;
  const { cause } = error;
  return cause instanceof StepFailed && isRefusal(cause) && ONLY_TO_FOLLOW.includes(cause.failed.kind);
}

/** Handing over refuses container and TTL znodes if the new ensemble is to follow. */
const ONLY_TO_FOLLOW = [closePort, keepSessions, followOrigin, distribute].map(({ kind }) => kind);
