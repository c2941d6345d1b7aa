/**
 * Finds what starts a server again when it ends: systemd, runit or supervisord, if the server is its own child. A
 * command that bypasses the supervisor, such as `zkServer.sh stop`, does not stop the server for good.
 */
import { ifReachable, type Problem } from "../engine/errors";
import type { Host } from "../transports/contract";
import { listenersOn } from "../transports/sockets";
import type { Ensemble, Server } from "./ensemble";

export interface Supervisor {
  /** `systemd (zookeeper.service, Restart=always)` */
  readonly name: string;
  /** The supervisor's own commands for this server. */
  readonly stop: string;
  readonly start: string;
}

interface Supervised {
  readonly server: Pick<Server, "name">;
  readonly seen?: { readonly supervisor?: Supervisor };
}

/** @returns undefined if no known supervisor would start the process again */
export async function supervisorOf(host: Host, pid: number): Promise<Supervisor | undefined> {
  const { stdout } = await host.script(SUPERVISOR, [String(pid)]);
  const [name, stop, start] = stdout.trim().split("\n");
  return name && stop && start ? { name, stop, start } : undefined;
}

/** $1 pid. Prints the three fields of {@link Supervisor}, one per line, or nothing. */
const SUPERVISOR = `
parent=$(sed -n 's/^PPid:[[:space:]]*//p' "/proc/$1/status" 2>/dev/null)
unit=$(sed -n 's|.*/\\([^/]*\\.service\\)$|\\1|p' "/proc/$1/cgroup" 2>/dev/null | head -n 1)
if [ -n "$unit" ] && command -v systemctl >/dev/null; then
  shown=$(systemctl show -p MainPID -p Restart "$unit" 2>/dev/null)
  main=$(echo "$shown" | sed -n 's/^MainPID=//p') restart=$(echo "$shown" | sed -n 's/^Restart=//p')
  # Of whatever a login or cron has started, their own daemon is the main process.
  if [ "$main" = "$1" ] || { [ "$main" = "$parent" ] && [ "$main" != 1 ]; }; then
    [ "$restart" = no ] || printf '%s\\n' "systemd ($unit, Restart=$restart)" "systemctl stop $unit" "systemctl start $unit"
    exit 0
  fi
fi
case $(cat "/proc/$parent/comm" 2>/dev/null) in
  runsv)
    service=$(readlink "/proc/$parent/cwd")
    printf '%s\\n' "runit ($service)" "sv stop $service" "sv start $service" ;;
  supervisord)
    named() { tr '\\0' '\\n' < "/proc/$2/environ" | sed -n "s/^SUPERVISOR_$1_NAME=//p"; }
    program="$(named GROUP "$1"):$(named PROCESS "$1")"
    printf '%s\\n' "supervisord ($program)" "supervisorctl stop $program" "supervisorctl start $program" ;;
esac`;

/** For each running server with a supervisor: a sentence that names it and says how to stop the server for good. */
export async function formatSupervisors(ensemble: Ensemble): Promise<string> {
  const told = ensemble.servers.map(async ({ host, endpoint }) => {
    const [listener] = (await ifReachable(listenersOn(endpoint))) ?? [];
    const supervisor = listener && (await ifReachable(supervisorOf(host, listener.pid)));
    return supervisor ? `${host.name} is run by ${supervisor.name}: stop it by ${supervisor.stop}. ` : "";
  });
  return (await Promise.all(told)).join("");
}

/**
 * Checks if the stop command bypasses a supervisor. The supervisor would start the server again during the move, and
 * in a rollback it would do so in parallel with our own start command.
 */
export function checkSupervisors(
  { servers }: { readonly servers: readonly Supervised[] },
  { commands: { stop } }: Pick<Ensemble, "commands">,
): Problem[] {
  if (!/\b(zkServer(\.sh)?|p?kill|killall)\b/.test(stop)) return [];
  return servers.flatMap(({ server, seen }) =>
    seen?.supervisor
      ? [
          {
            code: "supervisor-restarts-server",
            where: server.name,
            found: `a server that ${seen.supervisor.name} starts again after "${stop}"`,
            expected: "the supervisor's own commands",
            fix: `Set source.stop: ${seen.supervisor.stop}; and source.start: ${seen.supervisor.start}.`,
          },
        ]
      : [],
  );
}
