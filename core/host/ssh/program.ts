/**
 * One program on a host, from its start to its end.
 *
 * When the connection is lost, ssh2 only reports the end of the output, without an exit code. So a program has ended
 * only if there is an exit code. Without one, we report the lost connection.
 */
import { StringDecoder } from "node:string_decoder";
import type { ClientChannel } from "ssh2";
import { CommandFailed, HostUnreachable } from "../../engine/errors";
import { Deadline, formatMs } from "../deadline";
import { MarkedStream } from "../output";
import type { HostConnection } from "./connection";
import { frame, type Framed } from "./frame";
import type { Link, ProgramChannel } from "./link";
import { neverRan, type Login } from "./never-ran";
import { commandLine } from "../quote";

const FINISH_MS = 10_000;

export interface Program {
  /** The program's standard input. Read the output with {@link Program.read}. */
  readonly channel: ClientChannel;
  /** The command as messages show it. */
  readonly said: string;
  /**
   * The exit code (128 + n for signal n), after all output was read. Rejects when the connection is lost, and with a
   * Refusal when the host did not start the program.
   */
  readonly ended: Promise<number>;
  /** From now on, passes its standard output to `listener` instead of the previous listener. */
  read(listener: (chunk: Buffer) => void): void;
  /** The program's standard error so far, at most the last 64 KiB. */
  stderr(): string;
  /** The error for this exit code, with what the program has printed. */
  failure(code: number, stdout?: Buffer): CommandFailed;
  /** Closes the program's input and waits for it to end. Throws after 10 s. */
  finish(): Promise<void>;
  /** Sends SIGTERM and closes the channel without waiting, so the program may still be running. */
  abandon(): void;
  /** The error for a program that took too long. */
  late(deadline: Deadline): HostUnreachable;
}

/** A run's exclusive right to change a host. See host-lock.ts. */
export interface Turn {
  /** Waits until no command of an earlier run is running on the host. Later calls return at once. */
  acquire(): Promise<void>;
  /** The arguments of `enter_turn` in `scripts/enter-turn.sh`. */
  readonly args: readonly [file: string, owner: string];
}

export interface Starter {
  readonly connection: HostConnection;
  readonly sudo: boolean;
  /** The host lock of the run that starts the commands. */
  readonly hostLock?: Turn;
}

/**
 * Starts `argv`, under the host lock if the run has one. The deadline begins once the connection is open, and is
 * returned so that it also limits the rest of the call.
 */
export function start(
  host: Starter,
  argv: readonly string[],
  newDeadline: () => Deadline,
): Promise<{ program: Program; deadline: Deadline }> {
  return launch(host, frame(argv, host.hostLock?.args), newDeadline);
}

/** Like {@link startProgram}, but for a command that already has its frame. */
export async function launch(
  { connection, sudo, hostLock }: Starter,
  { argv, mark, said }: Framed,
  newDeadline: () => Deadline,
): Promise<{ program: Program; deadline: Deadline }> {
  await hostLock?.acquire();
  const link = await connection.open();
  const deadline = newDeadline();
  const started = await link.start(commandLine(argv, sudo), said, deadline);
  const { channel } = started;
  let stderr = "";
  const decoder = new StringDecoder("utf8");
  let listener: (chunk: Buffer) => void = () => {};
  const streams = {
    out: new MarkedStream(mark, (chunk) => listener(chunk)),
    err: new MarkedStream(mark, (chunk) => {
      stderr = (stderr + decoder.write(chunk)).slice(-65536);
    }),
  };
  channel.stderr.on("data", (chunk: Buffer) => streams.err.push(chunk));
  channel.on("error", () => {});
  const ended = ending({ started, link, streams, login: connection, said });
  ended.catch(() => {});
  const program: Program = {
    channel,
    said,
    ended,
    read(next) {
      listener = next;
      if (!channel.listeners("data").includes(readOut)) channel.on("data", readOut);
    },
    stderr: () => stderr,
    failure: (code, stdout) =>
      new CommandFailed(connection.name, said, {
        code,
        output: stderr.trim() || stdout?.toString("utf8") || "",
      }),
    finish: async () => {
      channel.end();
      const patience = new Deadline(FINISH_MS);
      try {
        await patience.race(ended, () => program.late(patience));
      } catch (error) {
        program.abandon();
        throw error;
      }
    },
    abandon: () => {
      // If data is left unread, the channel never reports its end.
      channel.removeAllListeners("data").resume();
      channel.signal("TERM");
      channel.close();
      started.free();
    },
    late: ({ ms }) =>
      new HostUnreachable(connection.name, {
        code: "command-timeout",
        reason: `\`${said}\` did not end within ${formatMs(ms)}`,
        fix: "It may still run there: check with ps before you run it again.",
      }),
  };
  return { program, deadline };

  function readOut(chunk: Buffer): void {
    streams.out.push(chunk);
  }
}

interface Running {
  readonly started: ProgramChannel;
  readonly link: Link;
  readonly streams: { readonly out: MarkedStream; readonly err: MarkedStream };
  readonly login: Login;
  readonly said: string;
}

function ending({ started, link, streams: { out, err }, login, said }: Running): Promise<number> {
  const { channel } = started;
  return new Promise((resolve, reject) => {
    // A server that the program started may keep the channel open. So we only wait for the program itself to end.
    const observe = () => {
      const code = started.exitCode();
      if (code === undefined || !out.ended || !err.ended) return;
      channel.close();
      // We do not wait until the channel is closed, because that takes a round trip. Only a connection without programs
      // can be kept open for the next operation.
      started.free();
      resolve(code);
    };
    channel.on("exit", observe);
    out.atEnd = observe;
    err.atEnd = observe;
    channel.on("close", () => {
      const code = started.exitCode();
      out.finish();
      err.finish();
      if (code !== undefined && (out.begun || err.begun)) resolve(code);
      else if (code !== undefined) reject(neverRan(login, code, `${out.noise()}\n${err.noise()}`));
      else if (link.lost.aborted) reject(link.lost.reason);
      else
        reject(
          new HostUnreachable(login.name, {
            code: "ssh-channel-closed",
            reason: `the SSH server closed the channel of \`${said}\``,
            fix: "Check on the host whether it has run.",
          }),
        );
    });
  });
}
