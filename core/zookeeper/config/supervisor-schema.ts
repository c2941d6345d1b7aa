/** How a server is started and stopped: its supervisor, and the commands that follow from it. */
import { z } from "zod";

/** Matches a user name that cannot be mistaken for an option. `stat` prints UNKNOWN for a uid without a name. */
export const USER_NAME = /^(?!UNKNOWN$)\w[\w.@-]{0,63}\$?$/;

/**
 * The supervisor that runs a server. `unit` is read from a host and becomes a command argument, so it must be a plain
 * name and never an option.
 */
export const supervisorSchema = z.object({
  kind: z.enum(["systemd", "runit", "supervisord", "docker", "podman"]),
  /** The supervisor's name for the process, such as `zookeeper.service`. */
  unit: z.string().regex(/^[\w/][\w/@:.+-]{0,119}$/),
  /** Whether the supervisor restarts the process when it exits. */
  restarts: z.boolean(),
  /**
   * The supervisor's user, if not root. Its commands run as this user, because any user can start a `runsv`, and `sv`
   * executes files in the service directory.
   */
  user: z.string().regex(USER_NAME).optional(),
});

export type Supervisor = z.output<typeof supervisorSchema>;

/** The shell commands with which the operator starts and stops a server on its host. */
export interface Commands {
  readonly start: string;
  readonly stop: string;
  /** The unit that `start` starts, if systemd is known to run the server. */
  readonly systemdUnit?: string;
}
