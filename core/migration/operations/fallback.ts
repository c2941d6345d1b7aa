/** Decides whether a failed live rollback can fall back to a snapshot. */
import { StepFailed } from "../../engine/execute";
import { closePort } from "../../zookeeper/steps/fence/close-port";
import { replicate } from "../../zookeeper/steps/cutover/replicate";
import { keepSessions } from "../../zookeeper/steps/cutover/keep-sessions";
import { restoreTimeouts } from "../../zookeeper/steps/cutover/timeout-steps";
import { start } from "../../zookeeper/steps/service/start";
import { isRefusal, RollbackRefused } from "./move-recovery";

/**
 * Whether the rollback failed only because live replication was refused, before any client was affected. A lost host or
 * a full disk does not qualify.
 */
export function isReplicationRefusal(error: unknown): boolean {
  if (!(error instanceof RollbackRefused) || error.hadFenced) return false;
  const { cause } = error;
  return (
    cause instanceof StepFailed && isRefusal(cause) && REPLICATION_STEP_KINDS.includes(cause.failed.kind)
  );
}

/**
 * The kinds of steps that set up live replication. `start` is included because it is refused if the server would delete
 * container and TTL znodes while replicating.
 */
const REPLICATION_STEP_KINDS = [closePort, keepSessions, replicate, restoreTimeouts, start].map(
  ({ kind }) => kind,
);
