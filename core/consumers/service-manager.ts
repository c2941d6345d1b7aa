/**
 * A service manager starts a program from the definition that it has loaded, not from the file on disk. If a consumer's `files`
 * include that definition, a plain restart would bring the old servers back. Pure.
 */
import { z } from "zod";
import type { LoadedConfigFile } from "./config-files";

/** The managers whose definitions we can reload. A `systemd user` is the systemd of `systemctl --user`. */
export const serviceManagerSchema = z.enum(["systemd", "systemd user", "supervisord"]);
export type ServiceManager = z.output<typeof serviceManagerSchema>;

/** Names the manager that loads this file. An `EnvironmentFile` needs none, because systemd reads it at every start. */
export function findServiceManager({ path, content }: LoadedConfigFile): ServiceManager | undefined {
  const text = String(content ?? "");
  if (/^\s*\[(fcgi-)?program:.+\]/m.test(text)) return "supervisord";
  // Podman's Quadlet generates a unit from a `[Container]` section at each reload.
  if (!/^\s*\[(Service|Container)\]/m.test(text) || !/\.(service|container|conf)$/.test(path))
    return undefined;
  return /\/systemd\/users?\//.test(path) ? "systemd user" : "systemd";
}

/**
 * Lists the commands that restart a program from the definition on disk.
 * @returns undefined if the user's command does not show how to reach the manager
 */
export function listRestartCommands(
  restart: string,
  manager: ServiceManager | undefined,
): string[] | undefined {
  if (manager === undefined || RELOADS_ITSELF[manager].test(restart)) return [restart];
  const { control, program, service = "" } = PLAIN_RESTART.exec(restart.trim())?.groups ?? {};
  if (manager === "supervisord") {
    if (program !== "supervisorctl") return undefined;
    // `update` starts a changed program, which `restart` would then kill while it starts. It takes the `group` of `group:name`.
    const [group] = service.split(":");
    return [`${control} stop ${service}`, `${control} update ${group}`, `${control} start ${service}`];
  }
  if (program === "systemctl") return [`${control} daemon-reload`, restart];
  return manager === "systemd" ? ["systemctl daemon-reload", restart] : undefined;
}

/** Whether the command only restarts a container, which keeps the arguments and the environment that it was created with. */
export function onlyRestartsContainer(restart: string): boolean {
  const restarts = /\b(docker|podman)\b[^;&|\n]*\s(re)?start\b/.test(restart);
  return restarts && !/\b(docker|podman)\b[^;&|\n]*\s(up|run|create)\b/.test(restart);
}

const RELOADS_ITSELF: Readonly<Record<ServiceManager, RegExp>> = {
  systemd: /\bdaemon-reload\b/,
  "systemd user": /\bdaemon-reload\b/,
  // A restart of supervisord itself also reads every definition.
  supervisord: /supervisorctl\b.*\s(update|reload)\b|restart supervisord?\b|supervisord? restart\b/,
};

/** One command without operators or quotes, such as `sudo -n supervisorctl -c /etc/s.conf restart orders`. */
const PLAIN_RESTART =
  /^(?<control>(?:[\w /@=:.+-]*[ /])?(?<program>systemctl|supervisorctl)(?: [\w /@=:.+-]*?)?) +restart +(?<service>\w[\w@:.*+-]*)$/;
