/**
 * Warns of scheduled jobs that touch the source's data directories. A clean-up job can delete the logs that a live move
 * still has to read, the files that keep a stopped server disabled, and the data that an undo would restart it on.
 */
import { ifReachable } from "../../engine/errors";
import { attempt, ifKnown, known } from "../../engine/fact";
import { look } from "../../host/look";
import type { Ensemble, Server } from "../../zookeeper/server/ensemble";

/** One warning for each distinct finding. Only file names are quoted, because a job's command may contain secrets. */
export async function warnOfScheduledJobs({ servers }: Ensemble): Promise<string[]> {
  const findings = await Promise.all(servers.map(describeJobs));
  return [...new Set(findings)].flatMap((finding) => {
    const hosts = servers.filter((_, index) => findings[index] === finding).map(({ name }) => name);
    return finding === undefined ? [] : `${hosts.join(", ")}: ${finding}`;
  });
}

async function describeJobs(server: Server): Promise<string | undefined> {
  const jobs = ifKnown(await ifReachable(attempt("its scheduled jobs", findJobs(server).then(known))));
  if (!jobs) return "could not check whether a scheduled job touches the data directory";
  if (jobs.length === 0) return undefined;
  return `scheduled jobs touch the data directory (${jobs.join(", ")}). Suspend those that delete files until the migration is finalized`;
}

/** The crontabs, timers and tmpfiles.d files that mention the server's directories, directly or in a script that they run. */
async function findJobs({ host, folders }: Server): Promise<string[]> {
  const found = await look(host, LIST_JOBS, { args: [folders.data, folders.log] });
  const versionDirs = [folders.data, folders.log, ...found("real")].map(
    (directory) => `${directory}/version-2`,
  );
  const select = (key: string, touches: (line: string, versionDir: string) => boolean) =>
    found(key).flatMap((entry) => {
      const [file = "", ...words] = entry.split("\t");
      return versionDirs.some((versionDir) => touches(words.join(" "), versionDir)) ? file : [];
    });
  return [
    ...new Set([...select("command", commandTouches), ...select("tmpfiles", tmpfilesRuleTouches)]),
  ].sort();
}

function commandTouches(command: string, versionDir: string): boolean {
  if (/\b(zkCleanup|PurgeTxnLog|version-2)\b/.test(command)) return true;
  // A command that merely names a directory above the data, as `df /var` does, is of no interest.
  const descends = /\b(find|rm|tmpwatch|tmpreaper)\b/.test(command);
  return (command.match(/(?<![\w.}/-])\/[\w.*?@+/-]+/g) ?? []).some((path) => {
    const levels = countLevelsAbove(path, versionDir);
    return levels !== undefined && (levels <= 1 || descends);
  });
}

/** A line is `TYPE PATH MODE USER GROUP AGE`. `D`, `r` and `R` remove at boot; any type with an age, daily. @see tmpfiles.d(5) */
function tmpfilesRuleTouches(rule: string, versionDir: string): boolean {
  const [type = "", path = "", , , , age = "-"] = rule.trim().split(/\s+/);
  const removes = /^[DrR]/.test(type) || (/^[devqQC]/.test(type) && age !== "-");
  return removes && countLevelsAbove(path, versionDir) !== undefined;
}

/**
 * How many levels a path or glob lies above `version-2`: 1 for the data directory, 0 or less for `version-2` and its content.
 * @returns undefined for an unrelated path, for the root directory, and for a leading wildcard, as in `"$DIR"/*`
 */
function countLevelsAbove(glob: string, versionDir: string): number | undefined {
  const split = (path: string) => path.split("/").filter((name) => name !== "" && name !== ".");
  const [patterns, names] = [split(glob), split(versionDir)];
  const isRelated = patterns.slice(0, names.length).every((pattern, index) => {
    const source = pattern
      .replace(/[^\w*?]/g, "\\$&")
      .replaceAll("?", ".")
      .replaceAll("*", ".*");
    return new RegExp(`^${source}$`).test(names[index] ?? "");
  });
  return isRelated && /\w/.test(patterns[0] ?? "") ? names.length - patterns.length : undefined;
}

/**
 * $1 dataDir $2 dataLogDir. Prints their real paths, and `KIND=FILE<tab>LINE` for the lines of each job and of the scripts that
 * it names by an absolute path. A file in /etc hides a unit or a tmpfiles.d file of the same name, as it does for systemd.
 */
const LIST_JOBS = `
readlink -m "$1" "$2" | sed 's/^/real=/'
cd / || exit 1
print_lines() { grep -Iv '^[[:space:]]*#' "$3" | job="$1=/$2" awk 'NR <= 2000 && NF { print ENVIRON["job"] "\\t" $0 }'; }
print_job() {
  [ -f "$2" ] || return 0
  print_lines command "$1" "$2"
  grep -Iv '^[[:space:]]*#' "$2" | grep -oE '/[[:alnum:]_./+-]+' | sort -u | while read -r script; do
    case $script in /proc/* | /sys/* | /dev/*) continue ;; esac
    [ -f ".$script" ] || continue
    case $script in *.sh) ;; *) [ -x ".$script" ] || continue ;; esac
    print_lines command "$1" ".$script"
  done
}
find_unit() {
  for units in etc/systemd/system run/systemd/transient run/systemd/system usr/local/lib/systemd/system usr/lib/systemd/system lib/systemd/system; do
    [ ! -e "$units/$1" ] || { echo "$units/$1"; return; }
  done
}
for file in etc/crontab etc/anacrontab etc/cron.*/* var/spool/cron/* var/spool/cron/*/*; do print_job "$file" "$file"; done
for timer in etc/systemd/system/*.timer run/systemd/*/*.timer usr/local/lib/systemd/system/*.timer usr/lib/systemd/system/*.timer lib/systemd/system/*.timer; do
  [ "$timer" = "$(find_unit "\${timer##*/}")" ] || continue
  service=$(sed -n 's/^Unit=//p' "$timer" | tail -n 1)
  [ -n "$service" ] || service=$(basename "$timer" .timer).service
  for file in "$(find_unit "$service")" "$(find_unit "\${service%%@*}@.service")" "etc/systemd/system/$service.d/"*.conf; do
    print_job "$timer" "$file"
  done
done
for file in etc/tmpfiles.d/*.conf run/tmpfiles.d/*.conf usr/lib/tmpfiles.d/*.conf; do
  case $file in etc/*) ;; *) [ ! -e "etc/tmpfiles.d/\${file##*/}" ] || continue ;; esac
  [ ! -f "$file" ] || print_lines tmpfiles "$file" "$file"
done`;
