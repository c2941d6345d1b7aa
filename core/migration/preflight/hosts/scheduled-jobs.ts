/**
 * Warns of scheduled jobs that touch the source's data directories. A clean-up job can delete the logs that a live move
 * still has to read, the files that keep a stopped server disabled, and the data that an undo would restart it on.
 */
import { askEach } from "../../../engine/ask";
import { groupBy } from "../../../engine/group-by";
import type { ComparedWarning } from "../../../engine/step";
import { defineScript } from "../../../host/script";
import { getVersionDir } from "../../../zookeeper/server/data/data-directory";
import type { Ensemble, Server } from "../../../zookeeper/server/ensemble";

/** A line of a crontab, unit, script or tmpfiles.d file, and the file that schedules it. */
interface JobLine {
  readonly file: string;
  readonly line: string;
}

export const listScheduledJobsScript = defineScript<{ dataDir: string; dataLogDir: string }>(
  __dirname,
  "scripts/list-scheduled-jobs.sh",
).returning((output) => ({
  realPaths: output.all("real"),
  commands: output.all("command").map(parseJobLine),
  tmpfilesRules: output.all("tmpfiles").map(parseJobLine),
}));

/** One warning for each distinct finding. Only file names are quoted, because a job's command may contain secrets. */
export async function warnOfScheduledJobs({ servers }: Ensemble): Promise<ComparedWarning[]> {
  const answers = await askEach(servers, findJobsTouchingData);
  const findings = answers.flatMap(([{ name }, jobs]) => {
    if (jobs.state === "unknown")
      return { name, text: "could not check whether a scheduled job touches the data directory" };
    const text = `scheduled jobs touch the data directory (${jobs.value.join(", ")}). Suspend those that delete files until the migration is finalized`;
    return jobs.value.length > 0 ? { name, text } : [];
  });
  return groupBy(findings, ({ text }) => text).map(
    (group) => `${group.map(({ name }) => name).join(", ")}: ${group[0].text}`,
  );
}

/** The crontabs, timers and tmpfiles.d files that mention the server's directories, directly or in a script that they run. */
async function findJobsTouchingData({ host, ensemble }: Server): Promise<string[]> {
  const { dataDir, dataLogDir } = ensemble;
  const { realPaths, commands, tmpfilesRules } = await host.query(
    listScheduledJobsScript,
    { dataDir, dataLogDir },
    { timeoutMs: 30_000 },
  );
  const versionDirs = [dataDir, dataLogDir, ...realPaths].map(getVersionDir);
  const selectFilesTouchingData = (
    lines: readonly JobLine[],
    touches: (line: string, dataPath: string) => boolean,
  ) =>
    lines.flatMap(({ file, line }) => (versionDirs.some((dataPath) => touches(line, dataPath)) ? file : []));
  return [
    ...new Set([
      ...selectFilesTouchingData(commands, doesCommandTouchData),
      ...selectFilesTouchingData(tmpfilesRules, doesTmpfilesRuleDeleteData),
    ]),
  ].sort();
}

function parseJobLine(entry: string): JobLine {
  const [file = "", ...words] = entry.split("\t");
  return { file, line: words.join(" ") };
}

function doesCommandTouchData(command: string, dataPath: string): boolean {
  if (/\b(zkCleanup|PurgeTxnLog|version-2)\b/.test(command)) return true;
  // A command that merely names a directory above the data, as `df /var` does, is of no interest.
  const descends = /\b(find|rm|tmpwatch|tmpreaper)\b/.test(command);
  return (command.match(/(?<![\w.}/-])\/[\w.*?@+/-]+/g) ?? []).some((path) => {
    const levels = countLevelsAboveData(path, dataPath);
    return levels !== undefined && (levels <= 1 || descends);
  });
}

/**
 * Whether a tmpfiles.d rule (`TYPE PATH MODE USER GROUP AGE`) can delete the data. The types `D`, `r` and `R` delete at
 * boot, and a directory rule with an age deletes daily.
 * @see tmpfiles.d(5)
 */
function doesTmpfilesRuleDeleteData(rule: string, dataPath: string): boolean {
  const [type = "", path = "", , , , age = "-"] = rule.trim().split(/\s+/);
  const removes = /^[DrR]/.test(type) || (/^[devqQC]/.test(type) && age !== "-");
  return removes && countLevelsAboveData(path, dataPath) !== undefined;
}

/**
 * How many levels a path or glob lies above `version-2`: 1 for the data directory, 0 or less for `version-2` and its content.
 * @returns undefined for an unrelated path, for the root directory, and for a leading wildcard, as in `"$DIR"/*`
 */
function countLevelsAboveData(glob: string, dataPath: string): number | undefined {
  const splitPath = (path: string) => path.split("/").filter((name) => name !== "" && name !== ".");
  const [patterns, names] = [splitPath(glob), splitPath(dataPath)];
  const isRelated = patterns.slice(0, names.length).every((pattern, index) => {
    const source = pattern
      .replace(/[^\w*?]/g, "\\$&")
      .replaceAll("?", ".")
      .replaceAll("*", ".*");
    return new RegExp(`^${source}$`).test(names[index] ?? "");
  });
  return isRelated && /\w/.test(patterns[0] ?? "") ? names.length - patterns.length : undefined;
}
