/**
 * The shell text around every command: it prints marks before and after the command's output, and checks that it is
 * still this run's turn on the host.
 *
 * That shell runs until the command ends, and holds the lock of the turn in the meantime.
 */
import { join } from "node:path";
import { newMark } from "../output";
import { readShellText, toArgv } from "../script";
import { READS_COMMAND, userCommand } from "../user-command";
import { quote, abbreviateCommand } from "../quote";

export interface Framed {
  readonly argv: readonly string[];
  /** Identifies the marks. */
  readonly mark: string;
  /** The command as messages show it. */
  readonly said: string;
}

/** @param turn the file and the owner of a turn: the command then runs only in that turn */
export function frame(argv: readonly string[], turn?: readonly [string, string]): Framed {
  const [program] = argv;
  if (!program || program.startsWith("-")) throw new TypeError(`not a program: ${JSON.stringify(program)}`);
  const mark = newMark();
  const text = readShellText(join(__dirname, "scripts/frame.sh"));
  return {
    argv: toArgv({ text, args: [mark, ...(turn ?? ["", ""]), ...argv] }),
    mark,
    said: abbreviateCommand(argv),
  };
}

export interface UserCommandFrame {
  readonly args: readonly string[];
  readonly seconds: number;
  readonly turn?: readonly [string, string];
}

/** For a command of the user. The shell reads its text from standard input. */
export function frameUserCommand(
  text: string,
  { args, seconds, turn }: UserCommandFrame,
): Framed & { readonly stdin: string } {
  const mark = newMark();
  const enter = turn && renderEnterTurn(turn);
  const stdin = userCommand(text, { mark, seconds, args, enter });
  return { argv: READS_COMMAND, mark, said: abbreviateCommand(["sh", "-c", text]), stdin };
}

/** Shell text that takes the lock of a turn on descriptor 9, or exits if a later run has begun. */
export function renderEnterTurn(turn: readonly [string, string]): string {
  const definition = readShellText(join(__dirname, "scripts/enter-turn.sh"));
  return `${definition}\nenter_turn ${turn.map(quote).join(" ")}`;
}
