/**
 * Writes the plan of a move as an HTML page on the operator's machine, and returns the move's summary for the terminal. The page
 * has that summary too, and also every step and every diff (`plan-page-content.ts`). Secrets are masked in both. Changes no host.
 */
import type { Progress } from "../../engine/progress";
import { concealSecrets } from "../../report/conceal";
import type { Row } from "../../report/model";
import { renderPlanPage } from "../../report/page/plan-page";
import { getMigrationId } from "../inputs/migration-id";
import { buildSummary } from "../preview/summary";
import { collectMigrationSecrets } from "../session/secrets";
import { buildPageContent, type PlanPageInput } from "./plan-page-content";
import { writePage } from "./report-files";

export interface WrittenPlanPage {
  /** All rows of the move's summary. Empty if the move is refused. */
  readonly summary: readonly Row[];
  /** The page's absolute path. Undefined if writing failed, which is logged and does not fail the preview. */
  readonly page?: string;
}

export async function writePlanPage(input: PlanPageInput, progress: Progress): Promise<WrittenPlanPage> {
  const { args } = input;
  const summaryRows = buildSummaryRows(input);
  const unmasked = { summary: summaryRows, content: buildPageContent(input, summaryRows) };
  const { summary, content } = concealSecrets(unmasked, collectMigrationSecrets(args));
  try {
    const files = { html: renderPlanPage(content), data: content };
    return { summary, page: await writePage(args, getPageName(input), files) };
  } catch (error) {
    progress.log(`the plan could not be written as a page: ${(error as Error).message}`);
    return { summary };
  }
}

function buildSummaryRows(input: PlanPageInput): Row[] {
  const { plan, install } = input;
  // A refused move has no plan.
  if (!plan) return [];
  // Both the target's installation and the move may have checks that the preview cannot run, and leaves to `pulumi up`.
  // The installation and the move have some checks in common.
  const leftToUp = [...new Set([...(install?.leftToUp ?? []), ...(input.leftToUp ?? [])])];
  return buildSummary({ ...input, plan, leftToUp });
}

/** The migration's page is the record of what was reviewed, so a rollback's page must not overwrite it. */
function getPageName({ args, route }: PlanPageInput): string {
  const name = `plan-${getMigrationId(args)}`;
  return route.to === "source" ? `${name}-rollback` : name;
}
