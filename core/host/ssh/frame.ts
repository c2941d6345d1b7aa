/**
 * The shell text around every command: it prints marks before and after the command's output, and checks that this run
 * still owns the host lock.
 *
 * That shell runs until the command ends, and holds the host lock in the meantime.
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

/**
 * @param hostLock the file and the owner of the host lock. The command then runs only while that owner has the lock.
 */
export function frame(argv: readonly string[], hostLock?: readonly [string, string]): Framed {
  const [program] = argv;
  if (!program || program.startsWith("-")) throw new TypeError(`not a program: ${JSON.stringify(program)}`);
  const mark = newMark();
  const text = readShellText(join(__dirname, "scripts/frame.sh"));
  return {
    argv: toArgv({ text, args: [mark, ...(hostLock ?? ["", ""]), ...argv] }),
    mark,
    said: abbreviateCommand(argv),
  };
}

export interface UserCommandFrame {
  readonly args: readonly string[];
  readonly seconds: number;
  readonly hostLock?: readonly [string, string];
}

/** Frames a user's command, whose text the shell reads from standard input. */
export function frameUserCommand(
  text: string,
  { args, seconds, hostLock }: UserCommandFrame,
): Framed & { readonly stdin: string } {
  const mark = newMark();
  const enter = hostLock && renderEnterTurn(hostLock);
  const stdin = userCommand(text, { mark, seconds, args, enter });
  return { argv: READS_COMMAND, mark, said: abbreviateCommand(["sh", "-c", text]), stdin };
}

/** Shell text that takes the host lock on descriptor 9, or exits if a later run has begun. */
export function renderEnterTurn(hostLock: readonly [string, string]): string {
  const definition = readShellText(join(__dirname, "scripts/enter-turn.sh"));
  return `${definition}\nenter_turn ${hostLock.map(quote).join(" ")}`;
}
