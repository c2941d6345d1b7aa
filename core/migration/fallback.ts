/** Tells whether a live rollback that has failed can go on by snapshot. */
import { StepFailed } from "../engine/execute";
import { closePort } from "../zookeeper/live/close-port";
import { followOrigin } from "../zookeeper/live/follow-step";
import { keepSessions } from "../zookeeper/live/kept-sessions";
import { distribute } from "../zookeeper/snapshot/distribute";
import { isRefusal, RollbackRefused } from "./guard";

/** Whether a rollback cannot follow live, and nobody has noticed. A lost host or a full disk is no such reason. */
export function onlyFollowingFailed(error: unknown): boolean {
  if (!(error instanceof RollbackRefused) || error.hadFenced) return false;
  const { cause } = error;
  return cause instanceof StepFailed && isRefusal(cause) && ONLY_TO_FOLLOW.includes(cause.failed.kind);
}

/** Distributing refuses container and TTL znodes if the new ensemble is to follow. */
const ONLY_TO_FOLLOW = [closePort, keepSessions, followOrigin, distribute].map(({ kind }) => kind);
