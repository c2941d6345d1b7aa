/**
 * Writes the plan of a migration as a page: the installation, the move, and what each consumer does after it, with
 * every diff. Changes no host.
 *
 * The terminal shows only a summary. The page begins with the most important rows of that summary. Further down, its table
 * `facts` has the remaining rows, and what the terminal omits.
 */
import { diffConfigFiles } from "../../consumers/config-files";
import type { ConsumerMove } from "../../consumers/driver";
import { mergeProblems, type Problem } from "../../engine/errors";
import { toPlanRows } from "../../engine/plan-text";
import type { Progress } from "../../engine/progress";
import type { Plan } from "../../engine/step";
import { resumesAtCutover } from "../../engine/timeline";
import { concealSecrets } from "../../report/conceal";
import type { Diff, Row } from "../../report/model";
import { renderPlanPage, type PlanReview } from "../../report/page/plan-page";
import { isManaged } from "../../zookeeper/config/target";
import {
  buildConsumerMove,
  describeConsumer,
  listOfflineConsumers,
  predictStateAfterMove,
} from "../declared-consumers";
import { getMigrationId } from "../inputs/migration-id";
import { planRepointStages } from "../plan/consumer-stages";
import { collectEnsembleWarnings } from "../preflight/settings/ensemble-warnings";
import type { EnsembleReview } from "../preview/ensemble-review";
import { findPauseStepRange, type Chapter } from "../preview/pause-range";
import type { Review } from "../preview/review";
import { buildSummary, type SummaryInput } from "../preview/summary";
import { splitSummary } from "../preview/summary-layout";
import { collectMigrationSecrets } from "../session/secrets";
import {
  describeRollback,
  formatMigrationFacts,
  formatOnCallRows,
  listAcceptedRisks,
  predictSourceState,
} from "./report-facts";
import { writePage } from "./report-files";

export interface PlanToShow extends Omit<SummaryInput, "plan"> {
  /** Absent when the plan is refused. */
  readonly plan?: Plan;
  /** The installation's review. Present only for a move to a target that this package installs. */
  readonly install?: EnsembleReview;
  readonly problems?: readonly Problem[];
}

export interface ShownPlan {
  readonly summary: readonly Row[];
  /** The page's absolute path. Undefined if writing failed, which is logged and does not fail the preview. */
  readonly page?: string;
}

export async function writePlanPage(shown: PlanToShow, progress: Progress): Promise<ShownPlan> {
  const { args } = shown;
  const { summary, content } = concealSecrets(buildSummaryAndContent(shown), collectMigrationSecrets(args));
  try {
    const files = { html: renderPlanPage(content), data: content };
    // The migration's page is the record of what was reviewed, so a rollback gets its own.
    const name = `plan-${getMigrationId(args)}${shown.route.to === "source" ? "-rollback" : ""}`;
    return { summary, page: await writePage(args, name, files) };
  } catch (error) {
    progress.log(`the plan could not be written as a page: ${(error as Error).message}`);
    return { summary };
  }
}

function buildSummaryAndContent(shown: PlanToShow): { summary: Row[]; content: PlanReview } {
  const summary = buildTerminalSummary(shown);
  return { summary, content: buildPageContent(shown, summary) };
}

/** A refused plan has no summary. */
function buildTerminalSummary(shown: PlanToShow): Row[] {
  const { plan, install } = shown;
  if (!plan) return [];
  // Both the installation and the move may have checks that the preview cannot run, and leaves to `pulumi up`.
  const checksLeftToUp = [...(install?.leftToUp ?? []), ...(shown.leftToUp ?? [])];
  return buildSummary({ ...shown, plan, leftToUp: checksLeftToUp });
}

function buildPageContent(shown: PlanToShow, terminalSummary: readonly Row[]): PlanReview {
  const { install, args, route, plan, review, problems, consumers } = shown;
  const consumerMoves = consumers.map((state) => buildConsumerMove(args, state, route));
  const chapters = buildChapters(shown);
  const installWarnings = install && isManaged(args.target) ? collectEnsembleWarnings(args.target) : [];
  const { overview: topRows, details: remainingRows } = splitSummary(terminalSummary, shown, installWarnings);
  // The rollback starts from the consumers' states after the move. If none was observed, the arguments must suffice.
  const consumersAfterMove =
    consumers.length > 0 ? consumers.map(predictStateAfterMove) : listOfflineConsumers(args);
  return {
    migration: getMigrationId(args),
    title: plan?.title ?? `move to the ${args.active}`,
    summary: topRows,
    facts: [
      ...remainingRows,
      ...formatMigrationFacts(args, route, predictSourceState(route)),
      ...formatPageOnlyRows(review),
      ...consumerMoves.flatMap(formatConsumerFindings),
    ],
    refused: mergeProblems(problems ?? [], install?.problems ?? []),
    accepted: listAcceptedRisks(args, route),
    installation: toPlanRows({ stages: install?.plan?.stages ?? [] }),
    chapters,
    pause: findPauseStepRange(chapters),
    diffs: [
      ...consumerMoves.flatMap(({ files, to }) => toDiffList(diffConfigFiles(files, to))),
      ...toDiffList(install?.diffs ?? {}),
    ],
    ...describeRollback(args, { ...args, migrationRoute: route }, consumersAfterMove),
    onCall: formatOnCallRows(args),
    written: new Date().toISOString(),
  };
}

/** Lists the steps of the move, and then those of each consumer's repointing. A refused plan has none. */
function buildChapters({ args, route, plan, consumers }: PlanToShow): Chapter[] {
  if (!plan) return [];
  const chapters: Chapter[] = [];
  if (plan.stages.length > 0)
    chapters.push({ title: "Move the data", rows: toPlanRows({ stages: plan.stages }) });
  for (const state of consumers) {
    const { name } = state.consumer;
    const stages = planRepointStages(args, state, route);
    if (stages.length === 0) continue;
    chapters.push({
      title: `Repoint ${name}`,
      isAfterPause: resumesAtCutover({ plan }, name),
      rows: toPlanRows({ stages }),
    });
  }
  return chapters;
}

/** Returns the rows that appear on the page but not in the terminal summary. */
function formatPageOnlyRows(review: Review | undefined): Row[] {
  if (!review) return [];
  const rows: Row[] = [
    ["data", review.data],
    ["clients", review.clients.join("\n")],
    ["not inherited", review.notInherited.join("\n")],
    ["write pause", review.pause],
    ["not migrated", review.cannotMove.join("\n")],
  ];
  return rows.filter(([, value]) => value !== "");
}

function formatConsumerFindings(move: ConsumerMove): Row[] {
  const { found } = describeConsumer(move);
  return found.length > 0 ? [[`${move.consumer.name}, as found`, found.join("\n")]] : [];
}

function toDiffList(diffs: Readonly<Record<string, readonly string[]>>): Diff[] {
  return Object.entries(diffs).map(([where, lines]) => ({ where, lines }));
}
