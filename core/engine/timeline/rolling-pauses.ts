/**
 * Measures for how long each server of a consumer could not write during a rolling repointing, which reloads or restarts the
 * servers one after another. A server's pause starts with that reload or restart. Later steps then report on the server:
 *
 * | the last report | the pause lasts                                                                        |
 * | --------------- | -------------------------------------------------------------------------------------- |
 * | `writable`      | until that report                                                                      |
 * | `read-only`     | at least until that report                                                             |
 * | `step failed`   | at least until the last `read-only` report, or "at least 0 s" if there was none        |
 */
import { groupBy } from "../group-by";
import type { Entry, Run } from "../journal";
import { listSteps, type Step } from "../step";
import { measurePause, type UnnamedPause } from "./pause";
import { configLoadedSchema, readWritable } from "./step-results";

/** What one journal entry says about a server whose pause has started. */
interface ServerReport {
  readonly host: string;
  readonly finding: "writable" | "read-only" | "step failed";
  /** The server's pause, as far as this entry alone shows it. */
  readonly pause: UnnamedPause;
}

interface PauseStart {
  readonly at: string;
  /** The process that has reloaded or restarted the server. */
  readonly writerId: string | undefined;
}

/**
 * Returns one pause for each server, beginning with the servers that were found read-only. Empty if the consumer's driver does
 * not observe whether its servers can write.
 */
export function listRollingPauses(repointing: Run): UnnamedPause[] {
  const reports = listServerReports(repointing);
  const readOnlyReports = reports.filter(({ finding }) => finding === "read-only");
  const finalReports = reports.filter(({ finding }) => finding !== "read-only");
  return groupBy([...readOnlyReports, ...finalReports], ({ host }) => host).map(choosePause);
}

/** Applies the header's table to the reports on one server, which are in chronological order. */
function choosePause(reports: readonly [ServerReport, ...ServerReport[]]): UnnamedPause {
  const lastObservation = reports.findLast(({ finding }) => finding !== "step failed");
  return (lastObservation ?? reports[0]).pause;
}

/**
 * Lists the reports in the journal's order. `writable` and `step failed` are final, and later entries about that server are
 * ignored. After a failure, the server may stay down until somebody repairs it, so a later observation says nothing about the
 * pause that the repointing has caused.
 */
function listServerReports({ plan, entries }: Run): ServerReport[] {
  const stepsById = new Map(listSteps(plan).map((step) => [step.id, step]));
  const startsByHost = new Map<string, PauseStart | undefined>();
  const finishedHosts = new Set<string>();
  const reports: ServerReport[] = [];
  for (const entry of entries) {
    const step = "step" in entry ? stepsById.get(entry.step) : undefined;
    if (!step || finishedHosts.has(step.host)) continue;
    const { host } = step;
    const start = updateStart(startsByHost.get(host), entry, step);
    startsByHost.set(host, start);

    const finding = readFinding(entry);
    if (!start || !finding) continue;
    reports.push({ host, finding, pause: { host, ...measurePause(start.at, readWritable(entry)) } });
    if (finding !== "read-only") finishedHosts.add(host);
  }
  return reports;
}

function readFinding(entry: Entry): ServerReport["finding"] | undefined {
  if (entry.event === "failed") return "step failed";
  const { writableAt, blockedAt } = readWritable(entry);
  if (writableAt) return "writable";
  if (blockedAt) return "read-only";
  return undefined;
}

/**
 * Returns the start of a server's pause, as known after this entry: its first reload or restart by the process that
 * wrote the entry. A start by an earlier process is dropped. The server recovers by itself while an interrupted run
 * waits to be resumed, so measuring from that start would count the whole interruption as a pause.
 */
function updateStart(previous: PauseStart | undefined, entry: Entry, step: Step): PauseStart | undefined {
  const writerId = entry.writer?.id;
  if (previous && previous.writerId === writerId) return previous;
  const at = readReloadOrRestartTime(entry, step);
  return at === undefined ? undefined : { at, writerId };
}

function readReloadOrRestartTime(entry: Entry, { role }: Step): string | undefined {
  if (entry.event === "intent" && role === "restart") return entry.at;
  if (entry.event === "done") return configLoadedSchema.safeParse(entry.result).data?.loadedAt;
  return undefined;
}
