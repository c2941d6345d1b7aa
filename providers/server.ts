/**
 * The code that runs in the provider process: the methods of all resources. It also sends their progress to Pulumi's
 * engine, ends when the engine has ended, and keeps running when its output can no longer be written.
 */
import * as ensembles from "../core/resources/ensemble";
import type { Lifecycle } from "../core/resources/lifecycle";
import * as migrations from "../core/resources/migration";
import * as monitorings from "../core/resources/monitoring";
import * as repointings from "../core/resources/repoint";
import { setProgressSink } from "../core/migration/session/progress";
import { endWithEngineTold, endWithTerminalTold } from "./ending";
import { endWithEngine } from "./engine-gone";
import { engineAddress, engineLog } from "./engine-log";
import { withCurrentSettings } from "./with-current-settings";
import { terminalColumns, wrap } from "./wrap";
import { MigrationError } from "../core/engine/errors";

const engine = engineAddress();
const log = engineLog(engine);
const columns = engine === undefined ? undefined : terminalColumns();
setProgressSink((line) => log.write(line.passing ? line : { ...line, text: fitted(line.text) }));

export const ensemble = toldWhole(withCurrentSettings("ensemble", ensembles.ensemble));
export const migration = toldWhole(withCurrentSettings("migration", migrations.migration));
export const monitoring = toldWhole(withCurrentSettings("monitoring", monitorings.monitoring));
export const repoint = toldWhole(withCurrentSettings("repoint", repointings.repoint));

if (engine !== undefined) {
  endWithEngine(engine, () => endWithTerminalTold(1));
  for (const signal of ["SIGINT", "SIGTERM"] as const)
    process.once(signal, () => void endWithEngineTold(log, 130));
}

// Once the engine has exited, writes to stdout and stderr fail, and those errors must not stop the run.
process.stdout.on("error", () => undefined);
process.stderr.on("error", () => undefined);

/**
 * The engine exits after the last response, so each method responds only once the engine has received all log lines.
 */
function toldWhole(lifecycle: Lifecycle): Lifecycle {
  const told = <Args extends unknown[], Answer>(method: (...args: Args) => Promise<Answer>) => {
    return (...args: Args) =>
      method(...args)
        .catch(throwFitted)
        .finally(() => log.flushed());
  };
  const { check, diff, create, update, read, delete: remove } = lifecycle;
  return {
    check: told(async (olds, news) => {
      const { inputs, failures } = await check(olds, news);
      return { inputs, failures: failures.map((one) => ({ ...one, reason: onOwnLines(one.reason) })) };
    }),
    diff: told(diff),
    create: told(create),
    update: told(update),
    read: told(read),
    delete: told(remove),
  };
}

/** Pulumi indents its diagnostics by four columns. */
function fitted(text: string): string {
  return columns === undefined ? text : wrap(text, columns - 5);
}

/** Starts the text on a new line, because Pulumi prints its own prefix before a problem or an error. */
function onOwnLines(text: string): string {
  return columns === undefined ? text : `\n${fitted(text)}`;
}

function throwFitted(error: unknown): never {
  if (error instanceof MigrationError) error.stack = error.message = onOwnLines(error.message);
  else if (error instanceof Error && "reasons" in error) error.reasons = [onOwnLines(error.message)];
  throw error;
}
