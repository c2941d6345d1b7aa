/**
 * Detects how a program on a host has ended. The program runs inside a _frame_ (`frame.ts`), a shell that prints a begin mark and an
 * end mark around the program's output, on both streams. The end is normal once both end marks and the exit code have arrived.
 *
 * A sudo that logs output drops the last of that output when the frame exits. Behind such a sudo there is therefore a handshake:
 * 1. The frame prints its end marks, and waits for its input to end.
 * 2. We receive both marks, and close the input.
 * 3. The frame exits, and we receive the exit code.
 *
 * That works for a program whose input was _fixed_ at its start. If the caller _streams_ the input, it has usually closed the input
 * already in order to end the program, so the frame does not wait, and the end marks may be lost.
 *
 * If the channel closes before a normal end, {@link classifyEarlyClose} decides what has happened.
 */
import { HostUnreachable } from "../../engine/errors";
import type { MarkedStream } from "../output";
import type { SshLink } from "./link";
import { explainStartFailure, quoteSudoersName, type Login } from "./start-failure";
import type { StartedCommand } from "./sudo-password";

interface RunningProgram {
  readonly started: StartedCommand;
  readonly stdout: MarkedStream;
  readonly stderr: MarkedStream;
  readonly isInputStreamed: boolean;
  /** The command as messages show it. */
  readonly description: string;
  readonly login: Login;
  readonly link: SshLink;
}

/** Resolves with the exit code. */
export function awaitProgramEnd(program: RunningProgram): Promise<number> {
  const { started, stdout, stderr } = program;
  const { channel } = started;

  return new Promise((resolve, reject) => {
    // The exit code and the two end marks may arrive in any order, so this runs after each of them.
    const onProgress = () => {
      if (!hasBothEndMarks(program)) return;
      const code = started.exitCode();
      if (code === undefined) return closeInputSoThatFrameExits(started);
      releaseChannel(started);
      resolve(code);
    };
    channel.on("exit", onProgress);
    stdout.atEnd = onProgress;
    stderr.atEnd = onProgress;

    // After a normal end, the promise is settled already, and this has no effect on it.
    channel.on("close", () => {
      const code = started.exitCode();
      stdout.finish();
      stderr.finish();
      const outcome = classifyEarlyClose(program, code);
      if ("error" in outcome) reject(outcome.error);
      else resolve(outcome.code);
    });
  });
}

function hasBothEndMarks({ stdout, stderr }: RunningProgram): boolean {
  return stdout.ended && stderr.ended;
}

/** Step 2 of the handshake. It does no harm where the frame exits by itself. */
function closeInputSoThatFrameExits({ channel }: StartedCommand): void {
  if (!channel.writableEnded) channel.end();
}

/** Does not wait for the host to close the channel, because a server that the program has started may keep it open. */
function releaseChannel(started: StartedCommand): void {
  started.channel.close();
  // The program's slot on the connection is freed now, and not a round trip later, because only an idle connection can be reused.
  started.free();
}

function classifyEarlyClose(
  program: RunningProgram,
  code: number | undefined,
): { readonly code: number } | { readonly error: Error } {
  const { stdout, stderr, login } = program;

  // The connection is lost, or sshd has given up.
  if (code === undefined) return { error: explainMissingExitCode(program) };

  // The frame has never run, because the login shell or sudo has failed.
  if (!stdout.begun && !stderr.begun) {
    const output = `${stdout.getTextBeforeBeginMark()}\n${stderr.getTextBeforeBeginMark()}`;
    return { error: explainStartFailure(login, code, output) };
  }

  // With fixed input, the handshake should have delivered the end marks. A success without them has lost some output.
  const isOutputCut = !program.isInputStreamed && code === 0 && !hasBothEndMarks(program);
  if (isOutputCut) return { error: createOutputCutError(program) };

  // The frame was killed, which the exit code shows, or the input was streamed.
  return { code };
}

function explainMissingExitCode({ login, link, description }: RunningProgram): Error {
  if (link.lost.aborted) return link.lost.reason as Error;
  return new HostUnreachable(login.name, {
    code: "ssh-channel-closed",
    failureCause: "disconnected",
    reason: `the SSH server closed the channel of \`${description}\``,
    fix: "Check on the host whether that command has run, and then retry.",
  });
}

function createOutputCutError({ login: { name, user }, description }: RunningProgram): HostUnreachable {
  return new HostUnreachable(name, {
    code: "command-output-incomplete",
    failureCause: "failed",
    reason: `the end of the output of \`${description}\` was lost`,
    fix: `Run the same command again. If sudo logs the output there, add \`Defaults:${quoteSudoersName(user)} !log_output\` to sudoers.`,
  });
}
