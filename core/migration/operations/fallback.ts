/** Tells whether a live rollback that has failed can go on by snapshot. */
import { StepFailed } from "../../engine/execute";
import { closePort } from "../../zookeeper/steps/fence/close-port";
import { followOrigin } from "../../zookeeper/steps/cutover/follow-step";
import { keepSessions } from "../../zookeeper/steps/cutover/kept-sessions";
import { restoreTimeouts } from "../../zookeeper/steps/cutover/timeout-steps";
import { start } from "../../zookeeper/steps/service/start";
import { isRefusal, RollbackRefused } from "./guard";

/** Whether a rollback cannot follow live, and nobody has noticed. A lost host or a full disk is no such reason. */
export function onlyFollowingFailed(error: unknown): boolean {
  if (!(error instanceof RollbackRefused) || error.hadFenced) return false;
  const { cause } = error;
  return cause instanceof StepFailed && isRefusal(cause) && ONLY_TO_FOLLOW.includes(cause.failed.kind);
}

/** A start is refused if the server would delete containers and TTL znodes while it follows. */
const ONLY_TO_FOLLOW = [closePort, keepSessions, followOrigin, restoreTimeouts, start].map(
  ({ kind }) => kind,
);
