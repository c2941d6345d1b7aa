/**
 * Measures for how long each server of a consumer could not write during a rolling repointing, which reloads or restarts the
 * servers one after another. A server's pause starts with that reload or restart. Later steps then report on the server: they find
 * it `read-only` any number of times, until they find it `writable` or a step fails.
 */
import { groupBy } from "../group-by";
import type { Entry, Run } from "../journal";
import { listSteps, type Step } from "../step";
import { measurePause, type UnnamedPause } from "./pause";
import { configLoadedSchema, readWritable, type Writable } from "./step-results";

/** Returns one pause for each server. Empty if the consumer's driver does not observe whether its servers can write. */
export function listRollingPauses(repointing: Run): UnnamedPause[] {
  const entriesByServer = groupBy(listStepEntries(repointing), ({ step }) => step.host);
  const reportsByServer = entriesByServer.map(listReports).filter(hasReports);
  return reportsByServer.toSorted(compareServers).map(measureServerPause);
}

/** A journal entry about a step. */
interface StepEntry {
  readonly entry: Entry;
  readonly step: Step;
  /** Its index among the run's entries. */
  readonly position: number;
}

function listStepEntries({ plan, entries }: Run): StepEntry[] {
  const stepsById = new Map(listSteps(plan).map((step) => [step.id, step]));
  return entries.flatMap((entry, position) => {
    const step = "step" in entry ? stepsById.get(entry.step) : undefined;
    return step ? [{ entry, step, position }] : [];
  });
}

/** What one journal entry says about a server whose pause has started. */
interface Report {
  readonly host: string;
  readonly position: number;
  readonly finding: "writable" | "read-only" | "step failed";
  readonly pauseStartedAt: string;
  readonly poll: Writable;
}

/** The reports on one server, in chronological order. */
type ServerReports = [Report, ...Report[]];

/** @param entries the entries about one server */
function listReports(entries: readonly StepEntry[]): Report[] {
  const reports: Report[] = [];
  let start: PauseStart | undefined;
  for (const { entry, step, position } of entries) {
    start = updateStart(start, entry, step);
    const finding = readFinding(entry);
    if (!start || !finding) continue;
    reports.push({ host: step.host, position, finding, pauseStartedAt: start.at, poll: readWritable(entry) });
    // `writable` ends the pause. After a failed step, the server may stay down until somebody repairs it, so later entries say
    // nothing about the pause that the repointing has caused.
    if (finding !== "read-only") break;
  }
  return reports;
}

interface PauseStart {
  readonly at: string;
  /** The process of this program that has reloaded or restarted the server. Undefined for the process that began the run. */
  readonly processId: string | undefined;
}

/**
 * Returns the start of a server's pause, as known after this entry: its first reload or restart by the process that
 * wrote the entry. A start by an earlier process is dropped. The server recovers by itself while an interrupted run
 * waits to be resumed, so measuring from that start would count the whole interruption as a pause.
 */
function updateStart(previous: PauseStart | undefined, entry: Entry, step: Step): PauseStart | undefined {
  const processId = entry.writer?.id;
  if (previous && previous.processId === processId) return previous;
  const at = readReloadOrRestartTime(entry, step);
  return at === undefined ? undefined : { at, processId };
}

function readReloadOrRestartTime(entry: Entry, { role }: Step): string | undefined {
  if (entry.event === "intent" && role === "restart") return entry.at;
  if (entry.event === "done") return configLoadedSchema.safeParse(entry.result).data?.loadedAt;
  return undefined;
}

function readFinding(entry: Entry): Report["finding"] | undefined {
  if (entry.event === "failed") return "step failed";
  const { writableAt, blockedAt } = readWritable(entry);
  if (writableAt) return "writable";
  if (blockedAt) return "read-only";
  return undefined;
}

function hasReports(reports: Report[]): reports is ServerReports {
  return reports.length > 0;
}

/** Lists the servers that were seen to be read-only first. Within each of the two groups, the earlier report comes first. */
function compareServers([first]: ServerReports, [second]: ServerReports): number {
  const rank = ({ finding }: Report) => (finding === "read-only" ? 0 : 1);
  return rank(first) - rank(second) || first.position - second.position;
}

function measureServerPause(reports: ServerReports): UnnamedPause {
  const [{ host, pauseStartedAt }] = reports;
  const lastPolled = reports.findLast(({ finding }) => finding !== "step failed");
  // A step has failed before any poll, so all that is known is "at least 0 s".
  if (!lastPolled) return { host, ...measurePause(pauseStartedAt, {}) };
  // The pause has lasted until a `writable` report, or at least until the last `read-only` report.
  return { host, ...measurePause(lastPolled.pauseStartedAt, lastPolled.poll) };
}
