/**
 * Runs the user's own commands. They pause the writers, resume them, and check what the business needs.
 *
 * Nothing on a host shows whether such a command has run. Only the journal knows. So a resumed run may run a command a
 * second time, and the documentation asks for commands that can be repeated.
 */
import { isTakenOut, MigrationError } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep, runsOnce } from "../../zookeeper/define-step";
import type { UserCommand } from "../../transports/contract";

interface Args {
  readonly command: UserCommand;
  /** The commands that undo the whole list. Only the first command of a list has them. */
  readonly undo: readonly UserCommand[];
}

/** For the report. */
interface Outcome {
  readonly exitCode: number;
  readonly expected?: string;
  readonly matched?: string;
}

/** One step for each command, in order. The `undo` commands undo the whole list. */
export function commandSteps(
  purpose: string,
  commands: readonly UserCommand[],
  options: { readonly undo?: readonly UserCommand[]; readonly proves?: string } = {},
): Step[] {
  const { undo = [], proves } = options;
  return commands.map((command, index) => {
    // Steps are undone in reverse order. So the undo commands of the first step run last, and resume everything.
    const back = index === 0 ? undo : [];
    return userCommand.step({
      id: `${purpose} ${index + 1}`,
      host: command.on ?? "ops",
      args: { command, undo: back },
      says: `${purpose}: ${command.run}`,
      ...(proves === undefined ? {} : { proves }),
      undo: back.length > 0 ? back.map((one) => one.run).join("; ") : undefined,
    });
  });
}

export const userCommand = defineStep<Args, Outcome>({
  kind: "user.command",
  observe: runsOnce("it succeeded", "not run by this process"),
  async apply({ world, args: { command } }) {
    const { code, stdout } = await world.command(command);
    const { expect } = command;
    return { exitCode: code, ...(expect === undefined ? {} : formatMatch(expect, stdout)) };
  },
  // If one command fails, run the others too: a host that is gone must not keep the writers of other hosts paused.
  async undo({ world, args, say }) {
    const failures: Error[] = [];
    for (const command of args.undo) {
      try {
        await world.command(command);
      } catch (error) {
        if (!(error instanceof MigrationError)) throw error;
        const isGone = command.on !== undefined && isTakenOut(error, command.on);
        say(isGone ? `not run, ${command.on} was removed from the arguments: ${command.run}` : error.message);
        if (!isGone) failures.push(error);
      }
    }
    if (failures[0]) throw failures[0];
  },
});

/** Keeps only the part of the output that matched. The rest is the user's own. */
function formatMatch(expect: string, stdout: string): Pick<Outcome, "expected" | "matched"> {
  return { expected: `/${expect}/`, matched: (new RegExp(expect).exec(stdout)?.[0] ?? "").slice(0, 200) };
}
