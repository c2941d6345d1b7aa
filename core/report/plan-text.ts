/** The plan as text for the terminal. It says the same as the HTML page. Pure. */
import { formatProblems } from "../engine/errors";
import type { PlanRow } from "../engine/plan-text";
import type { Row } from "./model";
import { formatTime } from "./page/parts";
import { INSTALLATION_TITLE, numberChapterRows, type PlanReview } from "./page/plan-page";

export function formatPlanReview(review: PlanReview): string {
  const formatChapter = (title: string, rows: readonly PlanRow[], numbers: readonly number[]) => {
    const width = Math.max(...rows.map(({ hosts }) => hosts.length));
    const lines = rows.map(({ hosts, description, undo, pointOfNoReturn }, index) => {
      const end = undo === undefined ? "" : `   undo: ${undo}`;
      const mark = pointOfNoReturn ? "!" : " ";
      return `${String(numbers[index] ?? "").padStart(4)}${mark} ${hosts.padEnd(width)}  ${description}${end}`;
    });
    return formatSection(title, lines);
  };
  const chapters = [
    formatChapter(INSTALLATION_TITLE, review.installation, []),
    ...review.chapters.map(({ title, rows }, index) =>
      formatChapter(title, rows, numberChapterRows(review, index)),
    ),
  ];
  const { pause } = review;
  const notes = [
    ...(pause ? [`writes are paused from step ${pause.from} to step ${pause.to}`] : []),
    ...(review.chapters.length > 0 ? ["! after this step, rolling back means copying the data back"] : []),
  ];
  return [
    formatSection(
      review.title,
      formatFacts([...review.summary, ["Planned", formatTime(review.written)]]).split("\n"),
    ),
    formatSection("Refused", formatProblems(review.refused, { listsAll: true })),
    formatSection("Accepted", review.accepted),
    formatSection("Details", formatFacts(review.facts).split("\n")),
    ...chapters,
    formatSection("About these steps", notes),
    ...review.diffs.map(({ where, lines }) => formatSection(where, lines)),
    formatSection("The rollback", [review.rollbackUntil, ...review.rollback]),
  ]
    .filter((text) => text !== "")
    .join("\n");
}

/** Returns an empty string if there are no lines. */
function formatSection(title: string, lines: readonly string[]): string {
  return lines.length === 0 ? "" : `${title}\n${lines.map((line) => `  ${line}\n`).join("")}`;
}

/** Formats the rows as two aligned columns, name and value. */
export function formatFacts(facts: readonly Row[]): string {
  const width = Math.max(0, ...facts.map(([name]) => name.length));
  const indent = `\n${" ".repeat(width + 2)}`;
  return facts.map(([name, value]) => `${name.padEnd(width)}  ${value.replaceAll("\n", indent)}`).join("\n");
}
