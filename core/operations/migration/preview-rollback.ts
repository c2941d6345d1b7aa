/** Previews a new rollback: plans it, runs the plan's check steps, and writes the plan page that the operator reviews. */
import { ask, assumeIfUnknown } from "../../engine/ask";
import { formatProblem, Refusal, type Problem } from "../../engine/errors";
import { describeStepsInFull } from "../../engine/plan-text";
import type { Route } from "../../engine/route";
import {
  estimateCutoverPause,
  estimateSnapshotPause,
  type ExpectedPause,
} from "../../migration/estimates/estimate-pause";
import { measureLinkForPause } from "../../migration/estimates/estimate-repointing";
import { isAutoStrategy, type ReviewedChoices } from "../../migration/inputs/route";
import { checkLinkCarriesWrites } from "../../migration/preflight/data/load";
import { planRollback } from "../../migration/prepare/rollback";
import { reviewRollbackClients } from "../../migration/preview/review-clients";
import { formatRollbackTime, measureRollbackTime } from "../../migration/preview/rollback-time";
import { formatDisconnectionRow } from "../../migration/preview/sessions";
import { writePlanPage } from "../../migration/report/plan-page";
import type { Caller } from "../../migration/session/progress";
import type { MigrationContext } from "../../migration/state/context";
import type { History } from "../../migration/state/history";
import type { Row } from "../../report/model";
import {
  isFullPreview,
  isPlannedPreview,
  runCheckSteps,
  type Preview,
  type PreviewContext,
} from "./preview-result";
import { describeContinuedStandby, describeDiscardedStandby } from "./preview-standby";
import { previewUndo } from "./preview-unfinished";

type PlannedRollback = Awaited<ReturnType<typeof planRollback>>;

interface ChosenRollback extends PlannedRollback {
  /** What the preview has decided for the arguments that are `auto`. `up` keeps these choices. */
  readonly chosen: ReviewedChoices;
}

export async function previewRollback(context: PreviewContext, caller: Caller): Promise<Preview> {
  const { runtime, args, history } = context;
  const rollback = await planRollbackForLinkSpeed(context);
  const { plan, route, consumers, chosen, lossRows } = rollback;
  if (history.standby && route.strategy !== "live")
    return previewDiscardOfStandby(context, history.standby, rollback);

  const { problems, leftToUp } = await runCheckSteps(context, plan);
  if (problems.length > 0) return { problems };

  const expectedPause = await estimateRollbackPause(context, route, rollback.znodes);
  const link = await measureLinkForPause(runtime, { args, route, plan, consumers });
  const clients = rollback.clients ? reviewRollbackClients(rollback.clients, args, route) : undefined;
  const shown = await writePlanPage(
    { args, chosen, route, plan, consumers, leftToUp, expectedPause, link, clients },
    caller,
  );
  const warningRows = rollback.warnings.map((warning): Row => ["Warning", formatProblem(warning)]);
  return {
    plan: { moves: plan.title, steps: describeStepsInFull(plan) },
    chosen,
    ...shown,
    summary: [
      ...shown.summary,
      ...warningRows,
      ...formatDurationRows(history),
      ...lossRows,
      ...(await describeContinuedStandby(context)),
    ],
  };
}

/**
 * A live rollback relays every write through this machine. If the link to the hosts could not keep up with that, the rollback is
 * planned by snapshot instead. Only the preview measures the link.
 * @throws Refusal if the link is too slow, and the arguments insist on a live rollback
 */
async function planRollbackForLinkSpeed(context: PreviewContext): Promise<ChosenRollback> {
  const { runtime, args, history, reviewed } = context;
  const planned = await planRollback(context, { reviewed });
  const mustMeasure = planned.route.strategy === "live" && !history.standby && isFullPreview(context);
  const linkProblems = mustMeasure ? await checkLinkCarriesWrites(runtime, "source") : [];
  // The link asks for no particular strategy then, so only the choice of an earlier preview is passed on.
  if (linkProblems.length === 0)
    return { ...planned, chosen: { strategy: reviewed?.strategy, forwarding: planned.forwarding } };

  if (!isAutoStrategy(args)) throw new Refusal(linkProblems);
  const bySnapshot = await planRollback(context, { allowsLive: false });
  return {
    ...bySnapshot,
    chosen: { strategy: "snapshot", forwarding: bySnapshot.forwarding },
    warnings: [...linkProblems.map(toSnapshotReason), ...bySnapshot.warnings],
  };
}

function toSnapshotReason(problem: Problem): Problem {
  return {
    ...problem,
    fix: "The rollback therefore copies a snapshot. For a live one, run Pulumi on a machine near the hosts.",
  };
}

/** Only a live rollback can continue a standby. Before any other rollback, `up` undoes the standby, so the preview shows that undo. */
async function previewDiscardOfStandby(
  context: PreviewContext,
  standby: NonNullable<History["standby"]>,
  { plan, lossRows }: PlannedRollback,
): Promise<Preview> {
  const undo = await previewUndo(context, standby, { kind: "move", to: "source" });
  const disconnectionRow = formatDisconnectionRow(context.args, plan, { rehearses: false });
  if (!isPlannedPreview(undo)) return undo;
  // The undo's row "Sessions" says that all sessions are kept. The rollback in the same `up` does not keep them, so its row is shown.
  const undoRows = undo.summary.filter(([label]) => label !== "Sessions");
  const standbyRows = await describeDiscardedStandby(context);
  return { ...undo, summary: [...undoRows, disconnectionRow, ...lossRows, ...standbyRows] };
}

async function estimateRollbackPause(
  { runtime, args }: MigrationContext,
  { strategy }: Route,
  znodes: number,
): Promise<ExpectedPause | undefined> {
  if (strategy === "snapshot" && znodes > 0) return estimateSnapshotPause(znodes);
  if (strategy !== "live") return undefined;
  return assumeIfUnknown(await ask(estimateCutoverPause(args, runtime.ensemble("target"))), undefined);
}

/** With a standby, the migration's duration says nothing about what is left of the rollback. */
function formatDurationRows({ runs, standby }: History): Row[] {
  if (standby) return [];
  const time = measureRollbackTime(runs);
  return time ? [["Duration", `${formatRollbackTime(time)}, judging by the migration`]] : [];
}
