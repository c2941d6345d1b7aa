/**
 * One program on a host, from its start (`start-program.ts`) to its end. All output from a host passes through here.
 *
 * The program runs inside a _frame_ (`frame.ts`), a shell that prints a begin mark and an end mark around its output, on both
 * streams. Only what is between the marks is passed on, which leaves out the noise of a login. `program-end.ts` detects the end.
 *
 * A program's input is either _fixed_, and sent at the start, or _streamed_ by the caller with `write`.
 */
import { StringDecoder } from "node:string_decoder";
import { CommandFailed, HostUnreachable } from "../../engine/errors";
import { Deadline, formatMs } from "../deadline";
import { MarkedStream } from "../output";
import type { FramedCommand } from "./frame";
import type { SshLink } from "./link";
import { awaitProgramEnd } from "./program-end";
import type { Login } from "./start-failure";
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
  /** Tells the connection whether this program is only waiting for work. */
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

    this.ended = awaitProgramEnd({
      started,
      stdout: this.markedStdout,
      stderr: this.markedStderr,
      isInputStreamed: this.isInputStreamed,
      description,
      ...origin,
    });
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
}

export function createCommandTimeoutError(host: string, description: string, ms: number): HostUnreachable {
  return new HostUnreachable(host, {
    code: "command-timeout",
    failureCause: "timeout",
    reason: `\`${description}\` did not end within ${formatMs(ms)}`,
    fix: "It may still run there: check with ps before you run it again.",
  });
}
