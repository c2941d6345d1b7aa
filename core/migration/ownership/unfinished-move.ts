/**
 * Tells a `ZooKeeperEnsemble` whether it has to leave its servers to an unfinished move. A move stops servers, replaces
 * their data and starts them again. If the move is interrupted, the ensemble's resource finds stopped servers, and must
 * not "repair" them. The answers come from the journal of a migration that was found on the ensemble's hosts. Pure.
 *
 * That migration may belong to another stack, which has its own names for the hosts. So there are two ways to tell
 * whether a step of its plan concerns one of our members. `isMember` accepts the same name or the same address.
 * `hasMemberAddress` accepts only the same address, for a question in which a namesake on another machine would do
 * harm.
 */
import type { Run } from "../../engine/journal";
import { listSteps, type Step } from "../../engine/step";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { arm } from "../../zookeeper/steps/fence/arm";
import { closePort } from "../../zookeeper/steps/fence/close-port";
import { start } from "../../zookeeper/steps/service/start";
import { stop } from "../../zookeeper/steps/service/stop";
import { backUpData } from "../../zookeeper/steps/undo/back-up-data";
import type { History } from "../state/history";
import type { FoundMigration } from "./found-migrations";
import { hasMemberAddress, isMember } from "./recorded-ensembles";

/**
 * Whether an unfinished move or standby keeps servers of the ensemble from serving. The ensemble then starts none of
 * them.
 */
export function isStoppedByMove(ensemble: EnsembleArgs, migration: FoundMigration): boolean {
  const { history } = migration;
  const moveOrStandby = history.unfinishedMove?.run;
  if (!moveOrStandby) return false;

  // A member whose files the move has replaced has a copy of the other ensemble's data, until an undo restores its own
  // files. The ensemble's resource would take that copy for its real data, and conclude that the other members have
  // lost theirs.
  if (hasBegunReplacingFiles(ensemble, moveOrStandby, migration)) return true;

  const hasBegunOnMember = (stepKind: string) =>
    moveOrStandby.begunSteps.some(
      ({ kind, host }) => kind === stepKind && isMember(ensemble, moveOrStandby.plan, host),
    );
  // A server that the undo could not reach still has the copy, behind a closed client port. If the other members were
  // started, it would pass the copy on to them, and they would serve it to clients.
  if (isUndoneExceptOnSomeHosts(history)) return hasBegunOnMember(closePort.kind);
  // The move is under way, and may have stopped a server, or armed the fence that freezes it.
  return hasBegunOnMember(stop.kind) || hasBegunOnMember(arm.kind);
}

/**
 * A move backs up a server's files before it replaces them. The server is recognized by its name here, and a namesake
 * on another machine is ruled out because our host of that name would not have the migration's journal.
 */
function hasBegunReplacingFiles(
  ensemble: EnsembleArgs,
  move: Run,
  { hosts: hostsWithJournal }: FoundMigration,
): boolean {
  const backups = move.begunSteps.filter(({ kind }) => kind === backUpData.kind);
  return backups.some(({ host }) => host in ensemble.hosts && hostsWithJournal.includes(host));
}

/**
 * Whether the ensemble is the destination of an unfinished move that replaces its data, and has not got its servers
 * running. The ensemble's resource then does not start them to apply a change.
 */
export function awaitsStartByMove(ensemble: EnsembleArgs, { history }: FoundMigration): boolean {
  // `pendingMove` is the unfinished move, unless that is a standby which waits to be continued.
  const move = history.pendingMove;
  if (!move) return false;
  const hasStepOnMember = (steps: readonly Step[], stepKind: string) =>
    steps.some(({ kind, host }) => kind === stepKind && hasMemberAddress(ensemble, move.plan, host));

  const replacesData = hasStepOnMember(listSteps(move.plan), backUpData.kind);
  if (!replacesData) return false;
  // An undo stops the servers that the move had started, and takes the data away again, so they wait for the next
  // attempt.
  if (isUndoneExceptOnSomeHosts(history)) return true;
  const hasStartedMember = hasStepOnMember(move.begunSteps, start.kind);
  return !hasStartedMember;
}

/** Whether the undo of a move has ended, except on hosts of its destination that were unreachable. */
function isUndoneExceptOnSomeHosts(history: History): boolean {
  return history.unfinishedMove?.state === "tidying";
}
