/** Runs one of the user's own commands, such as one that pauses a consumer's writers, and judges its result. */
import { CommandFailed } from "../../engine/errors";
import { runChange } from "../../engine/observation";
import { LOCAL_HOST } from "../../engine/step";
import type { Connections, RunResult, UserCommand, UserCommandOptions } from "../../host/contract";
import { runLocally } from "../../host/local";

/**
 * Runs the command on the host that it names, or else on this machine.
 * @throws CommandFailed unless it exits with 0, and prints what `command.expect` asks for
 */
export async function runUserCommand(
  hosts: Pick<Connections, "host">,
  command: UserCommand,
  { env, onOutput }: UserCommandOptions = {},
): Promise<RunResult> {
  const { run, on, timeoutSeconds = 60 } = command;
  // A local command may change the hosts too, so `runChange` discards the facts that were cached about them.
  const result =
    on === undefined
      ? await runChange(() => runLocally(run, timeoutSeconds, { env }))
      : await hosts.host(on).userCommand(run, { timeoutMs: timeoutSeconds * 1000, accept: "any", env });
  onOutput?.(result.stdout);
  return requireCommandSuccess(on ?? LOCAL_HOST, command, result);
}

function requireCommandSuccess(place: string, command: UserCommand, result: RunResult): RunResult {
  const { code, stdout, stderr } = result;
  if (code !== 0) throw new CommandFailed(place, command.run, { code, output: [stdout, stderr] });
  if (command.expect !== undefined && !new RegExp(command.expect).test(stdout)) {
    const output = [
      `expected output that matches /${command.expect}/, found:`,
      stdout || "(no output)",
      stderr,
    ];
    throw new CommandFailed(place, command.run, { code, output });
  }
  return result;
}
