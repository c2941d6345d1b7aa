/**
 * The detached command that stops a meta server, waits, and starts it again, and the scripts that talk to it.
 *
 * It starts the meta with config.ini as it is then, like a boot of the host. So it decides nothing: until we edit that
 * file, the meta comes back on the ensemble that it left.
 *
 * It has its own session, so it outlives the SSH connection. It is read from standard input, so the user's commands are
 * in no process's arguments and in no file. We talk to it through files in its folder:
 *
 * - `runs` is locked for as long as it runs.
 * - We make `hold` (it waits anew), `go` (it starts the meta now) and `cancel` (it ends without a start).
 * - It makes `waits`, `starts` and, at its end, `result`.
 */
import { defineScript, renderCommand } from "../../host/script";

/**
 * How long it waits without a word from us. Pulumi needs some of this between the move and the repointing. If it needs
 * more, the meta is stopped once more, and what it wrote is copied.
 */
export const PATIENCE_SECONDS = 5;
/** A meta ends 40 ms after its SIGTERM. The rest is for anything else that the user's command does. */
export const STOP_SECONDS = 30;
/** For the user's command, and again until the meta listens. */
export const START_SECONDS = 60;
/** The longest that it runs if nobody holds it. */
export const LONGEST_SECONDS = 2 * STOP_SECONDS + PATIENCE_SECONDS + 2 * START_SECONDS;

/** A copy of config.ini in its folder, made if it starts the meta because we were silent. */
export const CAME_BACK_WITH = "came-back-with.ini";

export type Task = "start" | "stop and start" | "stop and wait";

/** `hold again` and `look` never wait. The others wait until a stop or a start that is under way has ended. */
export type Word = "hold" | "hold again" | "go" | "cancel" | "look";

/** The shell text of the detached command, for {@link launchRestart}. */
export function renderRestart(
  folder: string,
  task: Task,
  meta: { readonly port: number; readonly path: string; readonly start: string; readonly stop: string },
): string {
  return renderCommand(restartMeta, {
    folder,
    task,
    metaPort: meta.port,
    configPath: meta.path,
    cameBackWith: CAME_BACK_WITH,
    startCommand: meta.start,
    stopCommand: meta.stop,
    stopSeconds: STOP_SECONDS,
    patienceSeconds: PATIENCE_SECONDS,
    startSeconds: START_SECONDS,
  });
}

const restartMeta = defineScript<{
  folder: string;
  task: Task;
  metaPort: number;
  configPath: string;
  cameBackWith: string;
  startCommand: string;
  stopCommand: string;
  stopSeconds: number;
  patienceSeconds: number;
  startSeconds: number;
}>(__dirname, "scripts/restart-meta.sh");

/** Returns `waits` once the command waits, or else its result: `done`, or a failure with details on further lines. */
export const launchRestart = defineScript<{ folder: string; restartScript: string }>(
  __dirname,
  "scripts/launch-restart.sh",
  { runsUserCommand: true },
).returning(({ stdout }) => stdout.trim());

/** Returns `none` if the command is not running, `busy` for `look`, and otherwise the same as {@link launchRestart}. */
export const signalRestart = defineScript<{ folder: string; word: Word }>(
  __dirname,
  "scripts/signal-restart.sh",
).returning(({ stdout }) => stdout.trim() || "none");

export const removeRestartFolder = defineScript<{ folder: string }>(
  __dirname,
  "scripts/remove-restart-folder.sh",
);
