/** How a server is started and stopped: its supervisor, and the commands that follow from it. */
import { z } from "zod";

/** A user name that cannot be taken for an option. `stat` prints UNKNOWN for a uid without a name. */
export const USER_NAME = /^(?!UNKNOWN$)\w[\w.@-]{0,63}\$?$/;

/** It is read from a host, and its unit becomes a word of a command. So that is only a name, and never an option. */
export const supervisorSchema = z.object({
  kind: z.enum(["systemd", "runit", "supervisord", "docker", "podman"]),
  /** What the supervisor calls the process: `zookeeper.service`. */
  unit: z.string().regex(/^[\w/][\w/@:.+-]{0,119}$/),
  /** Whether it starts the process again when that ends. */
  restarts: z.boolean(),
  /** Who runs the supervisor, unless that is root. Anybody can start a `runsv`, and `sv` executes files in its folder. */
  user: z.string().regex(USER_NAME).optional(),
});

export type Supervisor = z.output<typeof supervisorSchema>;

/** Shell commands as the ensemble's owners run them, on a server's own host. */
export interface Commands {
  readonly start: string;
  readonly stop: string;
  /** The unit that `start` starts, if systemd is known to run the server. */
  readonly systemdUnit?: string;
}
