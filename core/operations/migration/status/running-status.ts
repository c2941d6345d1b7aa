/**
 * Judges and formats an operation that another process is running, for `pulumi-zookeeper status`. `running.ts` observes it. Pure.
 *
 * A run in progress is only a warning. It is critical if no quorum serves although one should, or if writes stay paused too long.
 */
import { prefixHosts } from "../../../engine/progress";
import { formatTimeOfDay } from "../../../migration/session/progress";
import type { RunningOperation } from "../../../migration/session/running";
import type { Row } from "../../../report/model";
import type { Finding, Serving } from "../../../zookeeper/observation/verify-serving";
import type { MigrationStatus } from "./result";

/** A run that keeps writes paused for longer than this may be stuck, so monitoring must not take it for routine work. */
const MAX_ROUTINE_PAUSE_SECONDS = 300;

/** The findings have no remedies, because every other command is refused until the run has ended. */
export function toRunningStatus(running: RunningOperation): Omit<MigrationStatus, "active" | "finalized"> {
  const finding = judgeRunningOperation(running);
  return {
    level: finding.level,
    serving: running.serving ?? "unknown",
    running,
    servers: {},
    findings: [finding],
  };
}

function judgeRunningOperation({
  operator,
  writesPausedSeconds = 0,
  stoppedJobs = [],
  serving,
}: RunningOperation): Finding {
  const escalate = (symptom: string): Finding => ({
    level: "critical",
    text: `${symptom}. Ask ${operator} about the run in progress.`,
  });
  if (lacksQuorum(serving)) return escalate("no quorum of ZooKeeper is open to clients");
  if (Math.max(writesPausedSeconds, ...stoppedJobs.map(({ seconds }) => seconds)) > MAX_ROUTINE_PAUSE_SECONDS)
    return escalate(`writes have been paused for over ${MAX_ROUTINE_PAUSE_SECONDS / 60} minutes`);
  const checked = serving ? "only the quorum was checked" : "the servers were not checked";
  return { level: "warning", text: `a run is in progress, so ${checked}` };
}

/**
 * An undefined `serving` means that the servers were not asked, which is harmless. `unknown` means that they were asked, and that
 * too few were reached to confirm a quorum. Only the status that is printed shows both cases as `unknown`.
 */
function lacksQuorum(serving: Serving | undefined): boolean {
  return serving === "neither" || serving === "unknown";
}

/** Formats the rows below the headline, which begin with `Run by  ana@ops1, pid 4711, since 03:51:07`. */
export function formatRunningRows(running: RunningOperation): Row[] {
  const { operator, pid, since, step, writesPausedSeconds, stoppedJobs = [], serving } = running;
  const process = since === undefined ? "" : `, pid ${pid}, since ${formatTimeOfDay(new Date(since))}`;
  const rows: Row[] = [
    ["Run by", `${operator}${process}`],
    ["Step", formatStep(step)],
  ];
  if (lacksQuorum(serving)) rows.push(["Writes", "not possible"]);
  else if (writesPausedSeconds !== undefined) rows.push(["Writes", `paused for ${writesPausedSeconds} s`]);
  for (const { name, seconds } of stoppedJobs)
    rows.push(["Jobs", `those of ${name} have been stopped for ${seconds} s`]);
  return rows;
}

function formatStep(step: RunningOperation["step"]): string {
  if (!step) return "checking the hosts";
  const position = step.number === undefined ? "" : `, step ${step.number} of ${step.lastNumber}`;
  return `${step.operation}${position}\n${prefixHosts(step.hosts, step.description)}`;
}
