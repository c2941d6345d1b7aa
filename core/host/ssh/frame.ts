/**
 * Wraps a command in a _frame_ before it is sent to a host. A frame is a shell that runs for as long as the command does, and
 * has two jobs:
 * - It prints a random mark before and after the command's output, to tell that from the noise of a login (`../output.ts`).
 * - It checks that this run still owns the host lock, and holds that lock until the command ends.
 *
 * There are two frames: {@link frameProgram} for a program with its arguments, and {@link frameUserCommand} for shell text that
 * the user wrote.
 */
import { join } from "node:path";
import { abbreviateCommand, quote } from "../../engine/commands";
import type { CommandEnvironment } from "../contract";
import { createOutputMark } from "../output";
import { readShellText, toArgv } from "../script";
import { renderUserCommand } from "../user-command";

/**
 * A command's standard input:
 * - `streamed`: the caller writes to the SSH channel while the command runs, and ends the input by closing the channel's.
 * - `fixed`: the whole input is known. The frame passes on exactly that many bytes, so the channel's input can stay open. That
 *   matters behind a sudo that logs output, which drops the last output when the frame exits. The frame therefore waits there
 *   until we close its input, which we do once all output has arrived.
 */
export type CommandInput =
  { readonly kind: "streamed" } | { readonly kind: "fixed"; readonly data: string | Buffer };

export interface FramedCommand {
  /** Starts the frame, which then starts the command. */
  readonly argv: readonly string[];
  /** The random text in the marks. */
  readonly mark: string;
  /** The command as messages show it. */
  readonly description: string;
  readonly input: CommandInput;
}

type HostLockArgs = readonly [file: string, holder: string];

/**
 * Frames a program with `scripts/frame.sh`.
 * @param hostLock if given, the program runs only while that holder has the host lock
 */
export function frameProgram(
  argv: readonly string[],
  input: CommandInput,
  hostLock?: HostLockArgs,
): FramedCommand {
  const [program] = argv;
  if (!program || program.startsWith("-")) throw new TypeError(`not a program: ${JSON.stringify(program)}`);
  const mark = createOutputMark();
  const text = readShellText(join(__dirname, "scripts/frame.sh"));
  // frame.sh takes an empty argument for "not given".
  const inputBytes = input.kind === "fixed" ? String(Buffer.byteLength(input.data)) : "";
  const [lockFile, lockHolder] = hostLock ?? ["", ""];
  return {
    argv: toArgv({ text, args: [mark, lockFile, lockHolder, inputBytes, ...argv] }),
    input,
    mark,
    description: abbreviateCommand(argv),
  };
}

export interface UserCommandFrame {
  /** The command's positional parameters. */
  readonly args: readonly string[];
  readonly env?: CommandEnvironment;
  /** After this time, the host stops the command and its children. */
  readonly seconds: number;
  readonly hostLock?: HostLockArgs;
  /** Whether the command must run to its end if the SSH connection is lost. @default false */
  readonly survivesDisconnect?: boolean;
}

/**
 * Frames a user's command with `../scripts/user-command.sh`. The frame travels on standard input, so that the command's text
 * is in the arguments of no process, where its own `pkill -f` would find it. From the outside in, the layers are:
 *
 * 1. `argv`: a shell that reads `frameText` from its input, and evaluates it.
 * 2. `frameText`: prints the marks, runs `lockCheck`, and enforces the time limit.
 * 3. `commandText`: the user's text, with a relay for its output if it must survive a lost connection.
 */
export function frameUserCommand(
  userText: string,
  { args, env, seconds, hostLock, survivesDisconnect }: UserCommandFrame,
): FramedCommand {
  const mark = createOutputMark();
  const lockCheck = hostLock ? renderHostLockCheck(hostLock) : undefined;
  const commandText = survivesDisconnect ? wrapWithOutputRelay(userText) : userText;
  const frameText = renderUserCommand(commandText, {
    outputMark: mark,
    timeoutSeconds: seconds,
    args,
    env,
    prelude: lockCheck,
  });
  return {
    // `cat` would never end, because the channel's input stays open.
    argv: ["sh", "-c", `eval "$(head -c ${Buffer.byteLength(frameText)})"`],
    input: { kind: "fixed", data: frameText },
    mark,
    description: abbreviateCommand(["sh", "-c", userText]),
  };
}

/** Lets the command write to a pipe that outlives the SSH channel. */
function wrapWithOutputRelay(text: string): string {
  return `${readShellText(join(__dirname, "../relay-output.sh"))}\nrelay_output eval ${quote(text)}`;
}

/** Shell text that exits if a later run has begun. `enter_turn` also takes the host lock on descriptor 9. */
export function renderHostLockCheck(
  hostLock: HostLockArgs,
  check: "enter_turn" | "require_turn" = "enter_turn",
): string {
  const definition = readShellText(join(__dirname, "scripts/enter-turn.sh"));
  return `${definition}\n${check} ${hostLock.map(quote).join(" ")}`;
}
