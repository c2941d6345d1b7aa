/**
 * Derives from the journal what a migration has borrowed from the owner of an existing target, that is, an ensemble which
 * somebody else has installed. What the migration has borrowed is called its custody. Pure.
 *
 * | move           | borrows          | with the step                                                     |
 * | -------------- | ---------------- | ----------------------------------------------------------------- |
 * | whole ensemble | the servers      | `takeOver`, which sets the servers' own data aside                |
 * | partial        | some root znodes | `claimRoots`, which checks that nothing is stored below the roots |
 *
 * Both are handed back (`prepare/hand-back.ts`) as soon as the move is undone. Once a migration has finished, they are kept
 * through its rollback, until `pulumi destroy`. Finalizing leaves the target to its owner with the new data.
 */
import type { Run } from "../../engine/journal";
import { listSteps } from "../../engine/step";
import { recordWriteBound, type WriteBound } from "../../zookeeper/steps/custody/own-znodes";
import { claimRoots, type RootClaim } from "../../zookeeper/steps/custody/roots";
import { takeOver } from "../../zookeeper/steps/custody/take-over";
import type { History } from "./history";

export interface Custody {
  /**
   * - `borrowed`: no migration has finished, so the move is under way or was undone.
   * - `used`: a migration has finished, and may have been rolled back.
   * - `returning`: the hand-back has begun.
   */
  readonly state: "borrowed" | "used" | "returning";
  /** Absent unless the servers were borrowed. */
  readonly servers?: BorrowedServers;
  /**
   * `roots` has the root znodes that partial moves have borrowed. `absent` has those of the roots and their ancestors that
   * did not exist before, and that the hand-back therefore deletes.
   */
  readonly claim: RootClaim;
  /** The ids of the runs that have claimed those roots, oldest first. */
  readonly claimRuns: readonly string[];
}

export interface BorrowedServers {
  /** The id of the run that has set the servers' own data aside. */
  readonly takeOverRun: string;
  /** Whether a finished migration has given the servers its data. The undo of a move restores their own data. */
  readonly wereFilled: boolean;
}

/** @returns undefined if the migration has borrowed nothing, as with a target that this package installs */
export function readCustody({ runs, finalized }: History): Custody | undefined {
  if (finalized) return undefined;
  const lastHandBackIndex = runs.findLastIndex((run) => isHandBack(run) && isDone(run));
  const runsSinceHandBack = runs.slice(lastHandBackIndex + 1);
  if (!runsSinceHandBack.some(hasBorrowed)) return undefined;

  const claimingRuns = runsSinceHandBack.filter(hasClaimedRoots);
  return {
    state: readCustodyState(runsSinceHandBack),
    servers: readBorrowedServers(runsSinceHandBack),
    claim: mergeClaims(claimingRuns),
    claimRuns: claimingRuns.map(({ id }) => id),
  };
}

/** @param runs at least one of them has borrowed something */
function readCustodyState(runs: readonly Run[]): Custody["state"] {
  // An unfinished hand-back no longer counts if a later move has borrowed the target again.
  const sinceLastBorrowing = runs.slice(runs.findLastIndex(hasBorrowed));
  if (sinceLastBorrowing.some(isHandBack)) return "returning";
  // A finished migration still counts if a later move has borrowed the target again, and was then undone.
  const sinceFirstBorrowing = runs.slice(runs.findIndex(hasBorrowed));
  return sinceFirstBorrowing.some(isFinishedMove) ? "used" : "borrowed";
}

function readBorrowedServers(runs: readonly Run[]): BorrowedServers | undefined {
  const takeOvers = runs.filter(hasBegunTakeOver);
  // The first move that has finished has replaced the owner's data, so the hand-back restores what that move has set aside.
  const firstFinished = takeOvers.find(isDone);
  if (firstFinished) return { takeOverRun: firstFinished.id, wereFilled: true };
  // Every move so far was undone or is under way.
  const [firstAttempt] = takeOvers;
  if (firstAttempt) return { takeOverRun: firstAttempt.id, wereFilled: false };
  return undefined;
}

function mergeClaims(claimingRuns: readonly Run[]): RootClaim {
  const claims = claimingRuns.flatMap(({ plan }) => claimRoots.findParams(plan) ?? []);
  return { roots: claims.flatMap(({ roots }) => roots), absent: claims.flatMap(({ absent }) => absent) };
}

/** Whether the servers of an existing target have the data of a finished migration, whether or not it was rolled back. */
export function holdsCopy(history: History): boolean {
  const custody = readCustody(history);
  return custody?.state === "used" && custody.servers?.wereFilled === true;
}

/** Returns what has to be handed back without waiting for `pulumi destroy`, once no move or standby needs it. */
export function findOverdueCustody(history: History): Custody | undefined {
  const custody = readCustody(history);
  const isIdle = history.isSettledOn("source") && !history.standby;
  const isDue = custody?.state === "borrowed" || custody?.state === "returning";
  return isIdle && isDue ? custody : undefined;
}

/**
 * Returns the latest *write bound*: the target's zxid at the moment when the migration or its consumers stopped writing
 * below the borrowed roots. A znode that was written after that zxid may be another application's, and must not be deleted.
 */
export function findWriteBound({ runs }: History): WriteBound | undefined {
  return runs.flatMap(listWriteBounds).at(-1);
}

function listWriteBounds(run: Run): WriteBound[] {
  // An undo leaves the written znodes on the target, so the bound of an undone run counts too. Unlike `run.results`,
  // `run.found` keeps the results of undone steps.
  const includingUndone = { results: run.found };
  const recordingSteps = listSteps(run.plan).filter(({ kind }) => kind === recordWriteBound.kind);
  return recordingSteps.flatMap(({ id }) => recordWriteBound.findResult(includingUndone, id)?.bound ?? []);
}

function hasBorrowed(run: Run): boolean {
  return hasBegunTakeOver(run) || hasClaimedRoots(run);
}

/** Searches the journal's entries instead of `begunSteps`, from which an undo removes the steps that it has reversed. */
function hasBegunTakeOver({ entries }: Run): boolean {
  return entries.some((entry) => entry.event === "intent" && entry.step === takeOver.id);
}

function hasClaimedRoots(run: Run): boolean {
  return run.found.has(String(claimRoots.id));
}

function isHandBack({ plan: { operation } }: Run): boolean {
  return operation.kind === "maintenance" && operation.handsBack === true;
}

function isFinishedMove(run: Run): boolean {
  return run.plan.operation.kind === "move" && isDone(run);
}

function isDone({ outcome }: Run): boolean {
  return outcome === "done";
}
