/**
 * Arranges the rows of a move's summary (`summary.ts`) for its two displays. A row is a label and a text, and is recognized by
 * its label. The row about a consumer has the consumer's name as its label. Pure.
 *
 * - The plan page opens with a short overview, and shows all other rows below it, as details.
 * - The terminal has little room, so it leaves some rows out, and refers to the page.
 */
import type { Row } from "../../report/model";
import type { MigrationArgs } from "../inputs/args";
import type { SummaryInput } from "./summary";

/** The rows of the page's overview, in their order. Labels on the same line are alternatives, so there are at most ten rows. */
const PAGE_OVERVIEW_ORDER = [
  ["By hand"],
  ["Warning"],
  ["Move", "Roll back", "Plan"], // The title, which says what this plan does.
  ["Data"],
  ["WRITES PAUSE"],
  ["Clients"],
  ["Consumers"],
  ["Forwarding"],
  ["Edits"],
  ["Rollback", "Move again"], // The command that reverses this plan later.
].flat();

/**
 * Splits a move's summary into the overview and the details of the plan page.
 * @param ensembleWarnings those of the installation, which the terminal shows with the ensemble's own resource
 */
export function splitSummary(
  summary: readonly Row[],
  { args, brief }: Pick<SummaryInput, "args" | "brief">,
  ensembleWarnings: readonly string[],
): { readonly overview: Row[]; readonly details: Row[] } {
  const consumerNames = args.consumers.map(({ name }) => name);
  const rows: Row[] = [
    ...(brief?.byHand ?? []).map((task): Row => ["By hand", task]),
    ...summary.map((row) => relabelForPage(row, consumerNames)),
    ...ensembleWarnings.map((warning): Row => ["Warning", warning]),
  ];
  return {
    overview: PAGE_OVERVIEW_ORDER.flatMap((label) => mergeRows(rows, label)),
    details: rows.filter(([label]) => !PAGE_OVERVIEW_ORDER.includes(label)),
  };
}

/** Some rows become a line of another row in the overview. This gives them that row's label. */
function relabelForPage([label, text]: Row, consumerNames: readonly string[]): Row {
  if (label === "Disconnects") return ["Clients", `the move disconnects ${text}`];
  if (label === "Duration") return ["Move", text];
  if (consumerNames.includes(label)) return ["Consumers", `${label}: ${text}`];
  return [label, text];
}

/** Returns at most one row with this label. Several become a bulleted list. */
function mergeRows(rows: readonly Row[], label: string): Row[] {
  const matching = rows.filter(([rowLabel]) => rowLabel === label);
  if (matching.length <= 1) return matching;
  return [[label, matching.map(([, text]) => `- ${text}`).join("\n")]];
}

/** The rows that the terminal leaves to the plan page and to `pulumi-zookeeper plan`. */
const HIDDEN_IN_TERMINAL = [
  "Servers",
  "Inherited",
  "Not inherited",
  "Discovered",
  "Access",
  "Proxy",
  "Preparation",
  "Applied by",
  "Checks",
  "Note",
  "Checked later",
];

/**
 * Returns the rows of the preview in the terminal.
 * @param page the plan page's path. If no page was written, the terminal shows every row
 */
export function formatPreviewRows(
  summary: readonly Row[],
  { consumers }: Pick<MigrationArgs, "consumers">,
  page: string | undefined,
): Row[] {
  const rows: Row[] = [["PREVIEW", "checks passed; no changes were made"]];
  if (page === undefined) {
    rows.push(...summary);
  } else {
    rows.push(...summary.filter(([label]) => !HIDDEN_IN_TERMINAL.includes(label)));
    rows.push(["Page", `${page}\nor as text: pulumi-zookeeper plan`]);
  }
  return moveConsumerRowsToEnd(
    rows,
    consumers.map(({ name }) => name),
  );
}

/**
 * When Pulumi asks for the confirmation, the first rows have scrolled off the screen. So the more important a row is, the later
 * it must come. `providers/process/confirmation.ts` later moves the most important rows behind even the consumers' rows.
 */
function moveConsumerRowsToEnd(rows: readonly Row[], consumerNames: readonly string[]): Row[] {
  const otherRows = rows.filter(([label]) => !consumerNames.includes(label));
  const consumerRows = [...new Set(consumerNames)].flatMap((name) =>
    rows.filter(([label]) => label === name),
  );
  return [...otherRows, ...consumerRows];
}
