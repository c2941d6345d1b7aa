/**
 * Answers the questions that a `ZooKeeperEnsemble` has to ask before it starts, changes or removes its servers: has a
 * migration stopped them on purpose, replaced their data, or abandoned them? The answers come from the migrations'
 * journals on the ensemble's hosts (`found-migrations.ts`). Pure.
 */
import type { Run } from "../../engine/journal";
import { movesWholeEnsemble } from "../../engine/route";
import { listSteps, type Step } from "../../engine/step";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { MemberData } from "../../zookeeper/server/member-data";
import { arm } from "../../zookeeper/steps/fence/arm";
import { closePort } from "../../zookeeper/steps/fence/close-port";
import { seed } from "../../zookeeper/steps/seed/seed";
import { start } from "../../zookeeper/steps/service/start";
import { stop } from "../../zookeeper/steps/service/stop";
import { backUpData } from "../../zookeeper/steps/undo/back-up-data";
import { findServingSide, type History } from "../state/history";
import { readSituation } from "../state/situation";
import type { FoundMigration } from "./found-migrations";
import { hasMemberAddress, isMember, isSourceOf } from "./recorded-ensembles";

// Has a move taken the data away?

/**
 * Whether the migration's finalizing has completed, or its data is back on the source and no standby uses the target.
 */
export function isMigrationOver({ history }: FoundMigration): boolean {
  return history.finalized || (history.isSettledOn("source") && !history.standby);
}

/** Whether the ensemble is the source of a migration that has stopped it, and that can still be rolled back. */
export function isAbandonedByMigration(ensemble: EnsembleArgs, migration: FoundMigration): boolean {
  const { history } = migration;
  if (findServingSide(history) !== "target") return false;
  // Unlike `history.finalized`, this also holds for a finalizing that was interrupted after it had closed the rollback.
  const isRollbackClosed = readSituation(history).state === "finalized";
  if (isRollbackClosed) return false;

  // The target serves from the move's commit on, but becomes `active` only when that move has finished.
  const move = history.active === "target" ? history.findLastMoveTo("target") : history.pendingMove;
  const route = move?.plan.route;
  const hasStoppedSource = route !== undefined && movesWholeEnsemble(route);
  return hasStoppedSource && isSourceOf(migration, ensemble);
}

/** Whether the ensemble is the target of a rollback that has stopped it. */
export function isAbandonedByRollback(ensemble: EnsembleArgs, history: History): boolean {
  const rollback = history.findLastMoveTo("source");
  if (!rollback) return false;
  // A rollback that stops the target starts the source's servers. A partial rollback starts none, and leaves both
  // running.
  const startSteps = listSteps(rollback.plan).filter(({ kind }) => kind === start.kind);
  const hasStartedSource = startSteps.length > 0;
  const isEnsembleTheSource = startSteps.some(({ host }) => isMember(ensemble, rollback.plan, host));
  return hasStartedSource && !isEnsembleTheSource;
}

/**
 * Lists the consumers that may still use the ensemble after a rollback. If the ensemble were started before they are
 * repointed, they would write data that the source never receives.
 */
export function listRemainingConsumers(
  ensemble: EnsembleArgs,
  { history }: FoundMigration,
): readonly string[] {
  return isAbandonedByRollback(ensemble, history) ? history.consumersLeftOnTarget : [];
}

/** Whether the members still have the data that the migration gave them before it was rolled back. */
export function hasOutdatedCopy(
  ensemble: EnsembleArgs,
  members: readonly MemberData[],
  { history }: FoundMigration,
): boolean {
  const seedZxid = seed.findResult(history.findLastMoveTo("target"))?.lastZxid;
  if (seedZxid === undefined || !isAbandonedByRollback(ensemble, history)) return false;
  // `fileZxid` is the highest zxid in a member's file names, and the migration has given each member a snapshot at
  // `seedZxid`. A member that was emptied since has no files, or has begun counting from zero again.
  return members.some(({ fileZxid }) => fileZxid !== undefined && fileZxid >= BigInt(seedZxid));
}

// Is an unfinished move working on the servers?

/** Whether an unfinished move or standby keeps servers of the ensemble from serving. */
export function isStoppedByMove(ensemble: EnsembleArgs, migration: FoundMigration): boolean {
  const { history } = migration;
  const moveOrStandby = history.unfinishedMove?.run;
  if (!moveOrStandby) return false;

  // Until an undo has restored a member's own files, the copy that it was given must not be mistaken for data which the
  // other members have lost.
  if (hasSetFilesAside(ensemble, moveOrStandby, migration)) return true;

  const hasBegunOnMember = (stepKind: string) =>
    moveOrStandby.begunSteps.some(
      ({ kind, host }) => kind === stepKind && isMember(ensemble, moveOrStandby.plan, host),
    );
  // A server that the undo could not reach is still closed. It has the copy, and would pass it on to members that are
  // open to clients.
  if (isUndoneExceptOnSomeHosts(history)) return hasBegunOnMember(closePort.kind);
  // The move is under way, and may have stopped a server, or armed the fence that freezes it.
  return hasBegunOnMember(stop.kind) || hasBegunOnMember(arm.kind);
}

/**
 * Whether the move has begun to replace a member's files. A member that merely has the name of a host in the plan does
 * not count, so it must also have the migration's journal.
 */
function hasSetFilesAside(
  ensemble: EnsembleArgs,
  move: Run,
  { hosts: hostsWithJournal }: FoundMigration,
): boolean {
  const backups = move.begunSteps.filter(({ kind }) => kind === backUpData.kind);
  return backups.some(({ host }) => host in ensemble.hosts && hostsWithJournal.includes(host));
}

/**
 * Whether the ensemble's servers must be left for an unfinished move to start, because that move replaces their data. A
 * standby does not count. Members are matched by address, because another stack may give their names to other hosts.
 */
export function awaitsStartByMove(ensemble: EnsembleArgs, { history }: FoundMigration): boolean {
  const move = history.pendingMove;
  if (!move) return false;
  const hasStepOnMember = (steps: readonly Step[], stepKind: string) =>
    steps.some(({ kind, host }) => kind === stepKind && hasMemberAddress(ensemble, move.plan, host));
  const replacesData = hasStepOnMember(listSteps(move.plan), backUpData.kind);
  const hasStartedMember = hasStepOnMember(move.begunSteps, start.kind);
  return replacesData && (!hasStartedMember || isUndoneExceptOnSomeHosts(history));
}

/** Whether the undo of a move has ended, except on hosts of its destination that were unreachable. */
function isUndoneExceptOnSomeHosts(history: History): boolean {
  return history.unfinishedMove?.state === "tidying";
}
