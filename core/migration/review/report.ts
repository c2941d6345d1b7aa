/**
 * Writes a report from the journal after every operation, including a failed one.
 *
 * A failure to write the report is logged and does not fail the operation, because the next report is built from the
 * same journal.
 */
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { MigrationError } from "../../engine/errors";
import type { Progress } from "../../engine/progress";
import type { Run } from "../../engine/journal";
import { conceal } from "../../report/conceal";
import { switchoversOf, moveOf } from "../../report/switchovers";
import type { Report } from "../../report/model";
import { reportOf } from "../../report/model";
import { reportPage } from "../../report/page/report-page";
import { offlineConsumers } from "../state/consumers";
import { askedRoute, forwardRoute } from "../state/route";
import type { MigrationArgs } from "../state/args";
import { migrationId } from "../state/args";
import { readHistory } from "../state/history";
import { readMigration, withMigrationRuntime } from "../session/open";
import { acceptedBy, factsOf, onCallOf, rollbackOf } from "./report-facts";
import { writePage } from "./report-files";
import { outcomeFacts } from "./summary";
import { formatFacts } from "../../report/plan-text";
import { collectMigrationSecrets } from "../session/secrets";

export interface Reporting {
  readonly args: MigrationArgs;
  readonly progress: Progress;
  /** Whether the operation is `pulumi destroy`. @default false */
  readonly destroys?: boolean;
}

/**
 * Runs `act` and writes its report.
 * @param waits whether a consumer is still paused after `act`, in which case the report is postponed unless `act`
 *   failed
 */
export async function reported<T>(
  reporting: Reporting,
  act: () => Promise<T>,
  waits: (value: T) => boolean = () => false,
): Promise<{ readonly value: T; readonly report?: string }> {
  const began = new Date().toISOString();
  let value: T;
  try {
    value = await act();
  } catch (error) {
    if (error instanceof MigrationError) await fileReport(reporting, { error: error.message, since: began });
    throw error;
  }
  return { value, report: waits(value) ? undefined : await fileReport(reporting) };
}

/** @returns the path of the page; undefined when nothing was done, or the page could not be written */
async function fileReport(
  { args, progress, destroys }: Reporting,
  failure?: { readonly error: string; readonly since: string },
): Promise<string | undefined> {
  try {
    const { runs } = await withMigrationRuntime(args, (runtime) => readMigration(runtime, args));
    const last = runs[runs.length - 1];
    // The operation was refused before it did anything, so there is nothing to report.
    if (!last || (failure && lastEntry(last) < failure.since)) return undefined;
    const report = makeReport(args, runs, failure?.error);
    const switchover = latestSwitchover(runs);
    const name = `${stampOf(report)}-${nameOf(switchover[0])}`;
    const page = await writePage(args, name, { html: reportPage(report), data: report });
    progress.say(
      formatFacts(failure ? [["Report", page]] : outcomeFacts(args, switchover, { report, page, destroys })),
    );
    return page;
  } catch (error) {
    progress.say(
      `the report could not be written: ${error instanceof Error ? error.message : String(error)}`,
    );
    return undefined;
  }
}

/** Builds the report about the latest move and its repointings. */
function makeReport(args: MigrationArgs, runs: readonly Run[], error: string | undefined): Report {
  const switchover = latestSwitchover(runs);
  const history = readHistory(runs);
  const forward = forwardRoute(history);
  const route = moveOf(switchover).plan.route ?? forward ?? askedRoute(args, "target");
  const report = reportOf(switchover, runs.slice(0, runs.length - switchover.length), {
    migration: migrationId(args),
    facts: [...factsOf(args, route), ["versions", formatVersions()]],
    accepted: acceptedBy(args, route),
    onCall: onCallOf(args),
    error,
    ...rollbackOf(args, { ...history, forward }, offlineConsumers(args, history)),
    written: new Date().toISOString(),
  });
  return conceal(report, collectMigrationSecrets(args));
}

function latestSwitchover(runs: readonly Run[]): Run[] {
  return switchoversOf(runs).at(-1) ?? [];
}

/** Returns the operation's part of the report's file name: `forward`, `back`, `repoint` or `finalize`. */
function nameOf(run: Run | undefined): string {
  const operation = run?.plan.operation;
  if (operation?.kind === "move") return operation.to === "target" ? "forward" : "back";
  return operation?.kind ?? "report";
}

/**
 * Formats the first run's start time as `20261128T011022Z`, so that a later report about the same move replaces the
 * earlier report.
 */
function stampOf({ runs, written }: Report): string {
  return (runs[0]?.begun ?? written).replace(/[-:]|\.\d+/g, "");
}

function lastEntry({ entries, begun }: Run): string {
  return entries[entries.length - 1]?.at ?? begun;
}

function formatVersions(): string {
  return `pulumi-zookeeper ${ownVersion()}, Node.js ${process.versions.node}`;
}

/** Searches upwards for this package's package.json, whose relative location differs after compiling. */
function ownVersion(folder = __dirname): string {
  try {
    const { name, version } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8")) as {
      name: string;
      version: string;
    };
    if (name === "pulumi-zookeeper") return version;
  } catch {
    // Not in this directory, so try the parent.
  }
  return folder === dirname(folder) ? "of unknown version" : ownVersion(dirname(folder));
}
