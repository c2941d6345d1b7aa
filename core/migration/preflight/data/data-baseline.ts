/**
 * Reads an ensemble's *baseline* from the journal: the data that it is known to have held, as a zxid and the snapshot
 * that it was seeded with. `checkDataIntact` compares the servers with that, to detect an ensemble that serves but has
 * lost writes. The last two functions here let the operator accept such a loss, after which a maintenance run records a
 * new baseline.
 */
import type { Loss } from "../../../engine/consent";
import type { Problem } from "../../../engine/errors";
import { isPastPointOfNoReturn } from "../../../engine/execute";
import type { Run } from "../../../engine/journal";
import type { ActiveSide } from "../../../engine/operation";
import { advise, appendAlternative, setting, type Advice } from "../../../engine/remedy";
import { areWritesMissing, describeMissingWrites } from "../../../zookeeper/observation/data-intact";
import type { DataBaseline } from "../../../zookeeper/server/lineage";
import { toResultReader } from "../../../zookeeper/steps/definition/result-reader";
import { stageOlderData } from "../../../zookeeper/steps/older-data/stage";
import { seed } from "../../../zookeeper/steps/seed/seed";
import { tail } from "../../../zookeeper/steps/tail/tail";
import { findAcknowledgedZxid } from "../../../zookeeper/steps/undo/data-guard";
import type { MigrationContext } from "../../state/context";
import type { History } from "../../state/history";

/**
 * Returns the latest baseline that a run has set for the side, with a later zxid if a move has seen one there since.
 */
export function findDataBaseline({ runs }: History, side: ActiveSide): DataBaseline {
  const baselineRun = runs.findLast((run) => readBaselineSetBy(run, side) !== undefined);
  if (!baselineRun) return { zxid: findLastFenceZxid(runs, side) };

  const baseline = readBaselineSetBy(baselineRun, side);
  const laterRuns = runs.slice(runs.indexOf(baselineRun) + 1);
  return { ...baseline, zxid: findLastFenceZxid(laterRuns, side) ?? baseline?.zxid };
}

/** @returns undefined unless the run has recorded a baseline for the side, or is a committed move to it */
function readBaselineSetBy(run: Run, side: ActiveSide): DataBaseline | undefined {
  const { operation } = run.plan;
  if (operation.kind === "maintenance" && operation.baseline?.side === side)
    return { zxid: BigInt(operation.baseline.zxid) };
  if (operation.kind !== "move" || operation.to !== side) return undefined;
  const isCommitted = run.outcome === "done" || isPastPointOfNoReturn(run);
  return isCommitted ? readCopiedBaseline(run) : undefined;
}

/**
 * Returns what a move has given to its destination: the snapshot (the step `seed`), and the transactions after it
 * (`tail`). A restart on older data has a step of its own instead of `tail`.
 */
export function readCopiedBaseline(move: Run): DataBaseline {
  const copied = tail.findResult(move) ?? stageOlderData.findResult(move);
  const seeded = seed.findResult(move);
  return {
    zxid: copied ? BigInt(copied.zxid) : undefined,
    seed: seeded ? { zxid: BigInt(seeded.lastZxid), znodes: seeded.znodes } : undefined,
  };
}

/**
 * A move away from the side, even one that is undone later, records a *fence zxid*: the highest zxid that the side had
 * acknowledged when it was fenced. Returns the latest of these.
 */
function findLastFenceZxid(runs: readonly Run[], side: ActiveSide): bigint | undefined {
  const movesAway = runs.filter((run) => isMoveAwayFrom(run, side));
  for (const move of movesAway.toReversed()) {
    const fenceZxid = findAcknowledgedZxid(toResultReader(move));
    if (fenceZxid !== undefined) return fenceZxid;
  }
  return undefined;
}

function isMoveAwayFrom({ plan: { operation } }: Run, side: ActiveSide): boolean {
  return operation.kind === "move" && operation.to !== side;
}

/** Describes the loss of a side that `checkDataIntact` has found to serve without its baseline. */
export function describeBaselineLoss({ runtime, history }: MigrationContext, side: ActiveSide): Loss {
  return describeMissingWrites(runtime.ensemble(side), findDataBaseline(history, side), history.lastMoveId);
}

/** Adds the offer to accept that loss to each problem of `checkDataIntact` that is about missing writes. */
export function offerBaselineLoss(
  context: MigrationContext,
  side: ActiveSide,
  problems: readonly Problem[],
): Problem[] {
  return problems.map((problem) =>
    areWritesMissing(problem) ? appendAlternative(problem, adviseAcceptingLoss(context, side)) : problem,
  );
}

/** Follows the problem's own advice, which is to find out "what the surviving copies hold". */
function adviseAcceptingLoss(context: MigrationContext, side: ActiveSide): Advice {
  const loss = describeBaselineLoss(context, side);
  // The offer ends with a command to run. If the arguments ask for the other side, that command must also set `active`.
  const sideToActivate = side === context.args.active ? undefined : side;
  const offer = context.runtime.consent.offer(loss, sideToActivate);
  return advise`Or give up those copies, in an update with ${setting("active", side)} that does not finalize. ${offer}`;
}
