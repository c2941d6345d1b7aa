/**
 * One program on a host, from its start (`start-program.ts`) to its end. All output from a host passes through here.
 *
 * The program runs inside a _frame_ (`frame.ts`), a shell that prints a begin mark and an end mark around its output, on both
 * streams. The program's end is detected in one of these ways:
 *
 * | what arrives                                      | meaning                                     | `ended`              |
 * | ------------------------------------------------- | ------------------------------------------- | -------------------- |
 * | both end marks and the exit code                  | the normal end                              | resolves             |
 * | the channel closes without an exit code           | the connection is lost, or sshd gave up     | rejects              |
 * | it closes with an exit code, but no begin mark    | the login shell or sudo has failed          | rejects              |
 * | it closes with an exit code, after a begin mark   | the frame was killed, or output was dropped | depends on the input |
 *
 * A program's input is either _fixed_, and sent at the start, or _streamed_ by the caller. With fixed input, the frame waits until
 * we have its end marks, so an exit code of 0 without them is rejected as incomplete output. With streamed input the frame cannot
 * wait, because the end of the input, which would be its signal, has already been used to end the program.
 */
import { StringDecoder } from "node:string_decoder";
import { CommandFailed, HostUnreachable } from "../../engine/errors";
import { Deadline, formatMs } from "../deadline";
import { MarkedStream } from "../output";
import type { FramedCommand } from "./frame";
import type { SshLink } from "./link";
import { explainStartFailure, type Login } from "./start-failure";
import type { StartedCommand } from "./sudo-password";
import type { SshChannel } from "./transport";

const FINISH_TIMEOUT_MS = 10_000;
const MAX_STDERR_CHARS = 64 * 1024;

export class RemoteProgram {
  /** Use {@link RemoteProgram.write} and {@link RemoteProgram.read} for the program's input and output. */
  readonly channel: SshChannel;
  /** The command as messages show it. */
  readonly description: string;
  /** The exit code (128 + n for signal n). Settles only if the output is being {@link read}. */
  readonly ended: Promise<number>;
  readonly setIdle: StartedCommand["setIdle"];

  private readonly isInputStreamed: boolean;
  private readonly markedStdout: MarkedStream;
  private readonly markedStderr: MarkedStream;
  private stdoutListener: (chunk: Buffer) => void = () => {};
  private stderrText = "";

  constructor(
    private readonly started: StartedCommand,
    { mark, description, input }: FramedCommand,
    private readonly origin: { readonly login: Login; readonly link: SshLink },
  ) {
    this.channel = started.channel;
    this.description = description;
    this.setIdle = started.setIdle;
    this.isInputStreamed = input.kind === "streamed";

    const decoder = new StringDecoder("utf8");
    this.markedStdout = new MarkedStream(mark, (chunk) => this.stdoutListener(chunk));
    this.markedStderr = new MarkedStream(mark, (chunk) => {
      this.stderrText = (this.stderrText + decoder.write(chunk)).slice(-MAX_STDERR_CHARS);
    });
    // If sudo may ask for a password, the beginning of standard error has already been read, and the stream is paused.
    if (started.earlyStderr) this.markedStderr.push(started.earlyStderr);
    this.channel.stderr.on("data", (chunk: Buffer) => this.markedStderr.push(chunk)).resume();
    this.channel.on("error", () => {});

    this.ended = this.waitForExit().then((code) => this.requireCompleteOutput(code));
    // A caller that abandons the program does not await its end.
    this.ended.catch(() => {});
  }

  /** Writes to standard input. Once the program has ended, this does nothing, and `onWritten` is not called. */
  write(chunk: string | Buffer, onWritten?: () => void): void {
    if (this.channel.writableEnded) return;
    this.channel.write(chunk, (error) => {
      if (!error) onWritten?.();
    });
  }

  /** Passes standard output to `listener`, in place of any earlier listener. No output flows before the first call. */
  read(listener: (chunk: Buffer) => void): void {
    this.stdoutListener = listener;
    if (!this.channel.listeners("data").includes(this.onStdout)) this.channel.on("data", this.onStdout);
  }

  /** The program's standard error so far, at most the last 64 KiB. */
  stderr(): string {
    return this.stderrText;
  }

  /** Closes the program's input and waits for it to end. Throws after 10 s. */
  async finish(): Promise<void> {
    this.channel.end();
    const deadline = new Deadline(FINISH_TIMEOUT_MS);
    try {
      await deadline.race(this.ended, () => this.createTimeoutError(deadline));
    } catch (error) {
      this.abandon();
      throw error;
    }
  }

  /**
   * Closes the channel without waiting, so the program may still be running. A program with streamed input, which is one of our
   * helpers, is also sent SIGTERM. A command with fixed input is left to run to its end.
   */
  abandon(): void {
    // Drain the channel, because it never reports its end while data is unread.
    this.channel.removeAllListeners("data").resume();
    if (this.isInputStreamed) this.channel.signal("TERM");
    this.channel.close();
    this.started.free();
  }

  /** The error for this exit code, with what the program has printed. */
  createExitError(code: number, stdout?: Buffer): CommandFailed {
    const output = this.stderrText.trim() || stdout?.toString("utf8") || "";
    return new CommandFailed(this.origin.login.name, this.description, { code, output });
  }

  /** The error for a program that took too long. */
  createTimeoutError({ ms }: Deadline): HostUnreachable {
    return createCommandTimeoutError(this.origin.login.name, this.description, ms);
  }

  private readonly onStdout = (chunk: Buffer) => this.markedStdout.push(chunk);

  private get hasBothEndMarks(): boolean {
    return this.markedStdout.ended && this.markedStderr.ended;
  }

  private waitForExit(): Promise<number> {
    return new Promise((resolve, reject) => {
      // The exit code and the two end marks may arrive in any order.
      const onProgress = () => this.endIfComplete(resolve);
      this.channel.on("exit", onProgress);
      this.markedStdout.atEnd = onProgress;
      this.markedStderr.atEnd = onProgress;
      this.channel.on("close", () => this.onChannelClosed(resolve, reject));
    });
  }

  /** The normal end. It does not wait for the channel to close, because a server that the program started may keep that open. */
  private endIfComplete(resolve: (code: number) => void): void {
    if (!this.hasBothEndMarks) return;
    const code = this.started.exitCode();
    if (code === undefined) return this.confirmEndMarks();
    this.channel.close();
    // The slot is freed now, and not a round trip later, because only an idle connection can return to the pool.
    this.started.free();
    resolve(code);
  }

  /** Behind a sudo that logs output, the frame exits only when its input ends, which tells it that its end marks have arrived. */
  private confirmEndMarks(): void {
    if (!this.channel.writableEnded) this.channel.end();
  }

  /** The other three rows of the table. After a normal end, the promise has already been settled. */
  private onChannelClosed(resolve: (code: number) => void, reject: (error: Error) => void): void {
    const code = this.started.exitCode();
    this.markedStdout.finish();
    this.markedStderr.finish();
    const hasFrameBegun = this.markedStdout.begun || this.markedStderr.begun;
    if (code === undefined) reject(this.explainMissingExitCode());
    else if (!hasFrameBegun) reject(this.explainMissingBeginMarks(code));
    else resolve(code);
  }

  private requireCompleteOutput(code: number): number {
    const isOutputCut = !this.isInputStreamed && code === 0 && !this.hasBothEndMarks;
    if (isOutputCut) throw createOutputCutError(this.origin.login, this.description);
    return code;
  }

  private explainMissingExitCode(): Error {
    const { login, link } = this.origin;
    if (link.lost.aborted) return link.lost.reason as Error;
    return new HostUnreachable(login.name, {
      code: "ssh-channel-closed",
      failureCause: "disconnected",
      reason: `the SSH server closed the channel of \`${this.description}\``,
      fix: "Check on the host whether that command has run, and then retry.",
    });
  }

  private explainMissingBeginMarks(code: number): Error {
    const output = `${this.markedStdout.getTextBeforeBeginMark()}\n${this.markedStderr.getTextBeforeBeginMark()}`;
    return explainStartFailure(this.origin.login, code, output);
  }
}

export function createCommandTimeoutError(host: string, description: string, ms: number): HostUnreachable {
  return new HostUnreachable(host, {
    code: "command-timeout",
    failureCause: "timeout",
    reason: `\`${description}\` did not end within ${formatMs(ms)}`,
    fix: "It may still run there: check with ps before you run it again.",
  });
}

function createOutputCutError({ name, user }: Login, description: string): HostUnreachable {
  return new HostUnreachable(name, {
    code: "command-output-incomplete",
    failureCause: "failed",
    reason: `the end of the output of \`${description}\` was lost`,
    fix: `Run the same command again. If sudo logs the output there, add \`Defaults:${user} !log_output\` to sudoers.`,
  });
}
