/**
 * Finds what runs a process: systemd, runit or supervisord, if the process is its own child, or the engine of its
 * container. A command that bypasses the supervisor, such as `zkServer.sh stop`, may not stop a server for good.
 */
import { ABSENT, attempt, known, unknown, type Fact } from "../../engine/fact";
import type { Host } from "../../host/contract";
import { look } from "../../host/look";
import { findProcessOwner, quoteCommandAs } from "./process-owner";
import { supervisorSchema, type Supervisor, type Commands } from "../config/supervisor-schema";

/** The program that takes `start` and `stop`, by the kind of supervisor. */
const PROGRAMS = {
  systemd: "systemctl",
  runit: "sv",
  supervisord: "supervisorctl",
  docker: "docker",
  podman: "podman",
} as const;

/** The supervisor's own commands for that process. */
export function commandsOf({
  kind,
  unit,
  user = "root",
}: Supervisor): Commands & { readonly restart: string } {
  const command = (verb: string) => quoteCommandAs(user, [PROGRAMS[kind], verb, unit]);
  return { start: command("start"), stop: command("stop"), restart: command("restart") };
}

/** `systemd (zookeeper.service)` */
export function formatSupervisor({ kind, unit }: Supervisor): string {
  return `${kind} (${unit})`;
}

/** @returns absent if none that we know runs it, as after `zkServer.sh start` */
export function supervisorOf(host: Host, pid: number): Promise<Fact<Supervisor>> {
  const observe = async () => {
    const found = await look(host, SUPERVISOR, { args: [String(pid)] });
    const [[kind], [unit], [restarts]] = [found("kind"), found("unit"), found("restarts")];
    if (kind === undefined) return ABSENT;
    const [parent] = found("parent");
    const user = parent === undefined ? "root" : await findProcessOwner(host, Number(parent));
    if (user === undefined) return ABSENT;
    const { data } = supervisorSchema.safeParse({
      kind,
      unit,
      restarts: restarts !== "no",
      ...(user !== "root" && { user }),
    });
    return data ? known(data) : unknown(`that ${kind} runs pid ${pid} under a name that we cannot use`);
  };
  return attempt(`the supervisor of pid ${pid}`, observe());
}

/**
 * Programs that may share a unit with the server, because they only start it or carry its output. Anything else is a
 * process manager such as pm2, or another service, which `systemctl stop` would stop together with the server.
 */
const WRAPPERS =
  "sh|ash|dash|bash|ksh|zsh|su|runuser|sudo|flock|sleep|tee|cat|tail|logger|rotatelogs|cronolog";

/**
 * $1 pid. A container that is removed when it ends (`--rm`) cannot be started again, so its engine does not count. Nor
 * does a cgroup below `user@UID.service`, since users can give those any name, including that of root's container.
 */
const SUPERVISOR = `
say() { printf 'kind=%s\\nunit=%s\\nrestarts=%s\\n' "$@"; exit 0; }
parent_of() { sed -n 's/^PPid:[[:space:]]*//p' "/proc/$1/status"; }
is_wrapper_of() {
  # ClickHouse's watchdog is a fork of the server.
  [ ! "/proc/$2/exe" -ef "/proc/$1/exe" ] || [ "$2" != "$parent" ] || return 0
  program=$(readlink "/proc/$2/exe" || cat "/proc/$2/comm") 2>/dev/null
  program=\${program% (deleted)}
  case \${program##*/} in ${WRAPPERS}) return 0 ;; esac
  [ ! -d "/proc/$2" ] || grep -qs '^State:.Z' "/proc/$2/status"
}
descends_from() {
  ancestor=$2
  while [ "\${ancestor:-0}" -gt 1 ] && [ "$ancestor" != "$1" ]; do ancestor=$(parent_of "$ancestor" 2>/dev/null); done
  [ "$ancestor" = "$1" ]
}
is_alone_in_unit() {
  grep -lsF "/$unit" /proc/[0-9]*/cgroup | while read -r member; do
    member=\${member%/cgroup}
    descends_from "$1" "\${member##*/}" || is_wrapper_of "$1" "\${member##*/}" || exit 1
  done
}
parent=$(parent_of "$1") || exit 1
container=$(sed -nE '/\\/user@/d; s,.*[/:](docker|libpod)[-/]([0-9a-f]{64}).*,\\1 \\2,p' "/proc/$1/cgroup" | head -n 1)
if [ -n "$container" ] && [ "$(readlink "/proc/$1/ns/pid")" != "$(readlink /proc/self/ns/pid)" ]; then
  engine=docker
  [ "\${container% *}" = docker ] || engine=podman
  shown=$("$engine" inspect -f '{{.HostConfig.AutoRemove}} {{.Name}} {{.HostConfig.RestartPolicy.Name}}' "\${container#* }") || exit 1
  # shellcheck disable=SC2086 # three words
  set -- $shown
  [ "$1" = true ] || say "$engine" "\${2#/}" "\${3:-no}"
  exit 0
fi
unit=$(sed -n 's|.*/\\([^/]*\\.service\\)$|\\1|p' "/proc/$1/cgroup" | head -n 1)
if [ -n "$unit" ] && [ -d /run/systemd/system ]; then
  shown=$(systemctl show -p MainPID -p Restart "$unit") || exit 1
  main=$(echo "$shown" | sed -n 's/^MainPID=//p')
  # Of whatever a login or cron has started, their own daemon is the main process.
  if { [ "$main" = "$1" ] || { [ "$main" = "$parent" ] && is_wrapper_of "$1" "$main"; }; } && is_alone_in_unit "$1"; then
    say systemd "$unit" "$(echo "$shown" | sed -n 's/^Restart=//p')"
  fi
fi
echo "parent=$parent"
case $(cat "/proc/$parent/comm" 2>/dev/null) in
  runsv) say runit "$(readlink "/proc/$parent/cwd")" always ;;
  supervisord)
    named() { tr '\\0' '\\n' < "/proc/$2/environ" | sed -n "s/^SUPERVISOR_$1_NAME=//p"; }
    say supervisord "$(named GROUP "$1"):$(named PROCESS "$1")" always ;;
esac`;
