/**
 * Derives a migration's state from its journal: which side is active, and what is unfinished. `next.ts` decides what to
 * do about that state. Pure.
 */
import type { LastDone, Worked } from "../../consumers/driver";
import { isPastReturn } from "../../engine/execute";
import type { Run } from "../../engine/journal";
import type { ActiveSide, Move, Operation, Repointing } from "../../engine/operation";
import type { Phase, Plan, Stage, Step } from "../../engine/step";
import { isForwardedBy } from "../../engine/timeline";
import { closePort } from "../../zookeeper/steps/fence/close-port";
import { start } from "../../zookeeper/steps/service/start";
import { backUpData } from "../../zookeeper/steps/undo/back-up-data";

export interface History {
  /** The side with the authoritative data: the source, until a move to the target has finished. */
  readonly active: ActiveSide;
  /** A move that has neither ended nor been undone. */
  readonly pendingMove?: RunOf<Move>;
  /** A rollback that `operations/standby.ts` has prepared, and that waits for the operator to request it. */
  readonly standby?: RunOf<Move>;
  /** The move that made the target active, if that move can still be undone without copying data back. */
  readonly undoable?: Run;
  /**
   * Whether the side is active and no move is unfinished. A move that was undone except on the destination's hosts does
   * not count.
   */
  readonly isSettledOn: (side: ActiveSide) => boolean;
  /** Repointings to the target that stopped before the consumer's servers were started there, latest first. */
  readonly halfRepointed: readonly Run[];
  readonly workedOf: (consumer: string) => Worked;
  /** Whether a finished rollback left the consumer fenced. A repointing then resumes it. */
  readonly awaitsRelease: (consumer: string) => boolean;
  /**
   * The previously repointed consumers that a finished rollback left fenced. Their configuration may still name the
   * target.
   */
  readonly unreleased: readonly string[];
  /** Id of the last finished move, if the consumer was not repointed after it. */
  readonly fencedBy: (consumer: string) => string | undefined;
  /** Whether the consumer is still fenced: it was not repointed after the last finished move, in either direction. */
  readonly awaitsRepointing: (consumer: string) => boolean;
  readonly finalized: boolean;
  /**
   * The steps that the last finished move deferred and no later run has completed, in their original stages. Empty
   * after finalizing.
   */
  readonly deferred: readonly Stage[];
  /** The consumer's last repointing, ignoring any that were undone. */
  readonly lastRepointing: (consumer: string) => RunOf<Repointing> | undefined;
  /**
   * Whether the consumer already writes on the active side, although its repointing there is not finished: its writers were
   * resumed, or it is forwarded.
   */
  readonly isReleased: (consumer: string) => boolean;
  /** The last finished move to that side. */
  readonly lastMoveTo: (side: ActiveSide) => RunOf<Move> | undefined;
  /** The most recent result of the step with the given id, from any run. */
  readonly lastDone: (step: string) => LastDone | undefined;
  readonly runs: readonly Run[];
}

export type RunOf<O extends Operation> = Run & { readonly plan: { readonly operation: O } };

export function readHistory(runs: readonly Run[]): History {
  const moves = runs.filter(isMove);
  const repointings = runs.filter(isRepointing);
  const lastMove = findLastMove(moves);
  const unfinished = lastMove?.outcome === undefined ? lastMove : undefined;
  const standby = unfinished && isStandby(unfinished) ? unfinished : undefined;
  const pendingMove = standby ? undefined : unfinished;
  const moved = moves.findLast(isDone);
  const active = moved?.plan.operation.to ?? "source";
  const isSince = (run: Run) => moved === undefined || runs.indexOf(run) > runs.indexOf(moved);
  const repointedSince = repointings.filter(isSince);

  const fencedBy = (consumer: string) =>
    repointedSince.some((run) => isDone(run) && consumerOf(run) === consumer) ? undefined : moved?.id;
  const awaitsRepointing = (consumer: string) => fencedBy(consumer) !== undefined;
  const awaitsRelease = (consumer: string) => active === "source" && awaitsRepointing(consumer);
  // A rollback is only planned once clients have used the target, so even an undone rollback rules out a plain undo.
  const isUndoable =
    active === "target" &&
    moves.at(-1) === moved &&
    moved !== undefined &&
    !moved.kept &&
    !repointedSince.some((run) => isToTarget(run) && (isDone(run) || isPastReturn(run)));
  const finalized = runs.some((run) => run.plan.operation.kind === "finalize" && isDone(run));
  return {
    active,
    pendingMove,
    standby,
    undoable: isUndoable ? moved : undefined,
    isSettledOn: (side) =>
      active === side && (pendingMove === undefined || isUndoneButForFolders(pendingMove)),
    halfRepointed: repointedSince
      .filter((run) => isToTarget(run) && run.outcome === undefined && !isPastReturn(run))
      .reverse(),
    workedOf: (consumer) => workedOf(repointings.filter((run) => consumerOf(run) === consumer)),
    awaitsRelease,
    unreleased: [...new Set(repointings.map(consumerOf))].filter(awaitsRelease),
    fencedBy,
    awaitsRepointing,
    finalized,
    deferred: moved && !finalized ? findDeferred(moved, runs) : [],
    lastRepointing: (consumer) =>
      repointings.findLast((run) => consumerOf(run) === consumer && run.outcome !== "undone"),
    isReleased: (consumer) => {
      const last = repointedSince.findLast((run) => consumerOf(run) === consumer);
      const repointing = last?.outcome === undefined && last?.plan.operation.to === active ? last : undefined;
      if (repointing && hasReleased(repointing)) return true;
      const isStoppedForRestart = repointing?.begunSteps.some(({ role }) => role === "fence") ?? false;
      return moved !== undefined && isForwardedBy(moved, consumer) && !isStoppedForRestart;
    },
    lastMoveTo: (side) => moves.findLast((run) => isDone(run) && run.plan.operation.to === side),
    lastDone: (step) => lastDone(runs, step),
    runs,
  };
}

/** A fully undone move does not hide an earlier move that still needs cleaning up on some hosts. */
function findLastMove(moves: readonly RunOf<Move>[]): RunOf<Move> | undefined {
  const earlier = moves.findLast(({ outcome }) => outcome !== "undone");
  return earlier && isUndoneButForFolders(earlier) ? earlier : moves.at(-1);
}

/** Whether a maintenance run after `run` has completed the step with that id. */
export function isCompletedSince(runs: readonly Run[], run: Run, stepId: string): boolean {
  return runs
    .slice(runs.indexOf(run) + 1)
    .some(({ plan, results }) => plan.operation.kind === "maintenance" && results.has(stepId));
}

function findDeferred(move: Run, runs: readonly Run[]): Stage[] {
  const isOutstanding = ({ id }: Step) => move.deferred.has(id) && !isCompletedSince(runs, move, id);
  return move.plan.stages
    .map((stage) => ({ ...stage, steps: stage.steps.filter(isOutstanding) }))
    .filter(({ steps }) => steps.length > 0);
}

/** Whether an unfinished move is a standby that the operator has not yet asked to complete. */
export function isStandby(run: RunOf<Move>): boolean {
  return run.plan.operation.standby === true && !run.isUndoing && !hasFenced(run);
}

function isMove(run: Run): run is RunOf<Move> {
  return run.plan.operation.kind === "move";
}

function isRepointing(run: Run): run is RunOf<Repointing> {
  return run.plan.operation.kind === "repoint";
}

function isDone({ outcome }: Run): boolean {
  return outcome === "done";
}

function isToTarget({ plan }: RunOf<Repointing>): boolean {
  return plan.operation.to === "target";
}

function consumerOf({ plan }: RunOf<Repointing>): string {
  return plan.operation.consumer;
}

/**
 * Determines which side a consumer uses. A repointing past its point of no return may already have restarted it on the
 * other side.
 */
function workedOf(repointings: readonly RunOf<Repointing>[]): Worked {
  return repointings.reduce<Worked>(
    (worked, run) => {
      const { to } = run.plan.operation;
      if (isDone(run)) return { on: to };
      return isPastReturn(run) ? { on: worked.on, perhapsOn: to } : worked;
    },
    { on: "source" },
  );
}

function lastDone(runs: readonly Run[], step: string): LastDone | undefined {
  const run = runs.findLast(({ found }) => found.has(step));
  const result = run?.found.get(step);
  return run && result && { result, stands: run.results.has(step) };
}

/** Whether the step only prepares a destination host, which no client uses yet. */
function isJoining({ kind, params }: Step): boolean {
  // A silent rule holds the clients of `from`, so it is not a destination step.
  return kind === backUpData.kind || kind === start.kind || (kind === closePort.kind && !params["silent"]);
}

/** Whether a move was undone except on unreachable destination hosts. The next move cleans those hosts up first. */
export function isUndoneButForFolders({ isUndoing, begunSteps }: Run): boolean {
  return isUndoing && begunSteps.every((step) => step.undo === undefined || isJoining(step));
}

function hasReleased({ plan, results }: Run): boolean {
  const release = stepsIn(plan, "release");
  return release.length > 0 && release.every(({ id }) => results.has(id));
}

/** Whether the run has begun to pause writes, and the pause has not been undone. */
export function hasFenced({ plan, begunSteps, isUndoing }: Run): boolean {
  // A step without an undo remains in `begunSteps` after the other steps are undone.
  const fence = stepsIn(plan, "fence").filter(({ undo }) => !isUndoing || undo !== undefined);
  return begunSteps.some(({ id }) => fence.some((step) => step.id === id));
}

function stepsIn({ stages }: Plan, wanted: Phase): Step[] {
  return stages.filter(({ phase }) => phase === wanted).flatMap(({ steps }) => steps);
}
