/**
 * An open SSH connection, on which programs are started and TCP connections are forwarded. When the connection is lost, everything
 * that runs on it fails, because its progress is unknown. The next call gets a new link (`connection.ts`).
 *
 * sshd limits the programs on a connection (MaxSessions), so starting a program has up to three steps:
 * 1. Wait for one of our own slots (`program-slots.ts`).
 * 2. Ask sshd. It may still refuse, because it also counts programs that we have abandoned, and for a moment those that have just
 *    ended. A refused program was not started, so we ask again until the deadline.
 * 3. If the refusals persist, the host has a low limit, and the link logs in again (`transport-group.ts`). Its connections count
 *    as one: when any of them ends, all are closed.
 */
import { once, setMaxListeners } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { HostUnreachable } from "../../engine/errors";
import type { Deadline } from "../deadline";
import { joinHostAndPort } from "../host-and-port";
import {
  createConnectionLostError,
  createDialTimeoutError,
  createNotStartedError,
  createStartTimeoutError,
  explainDialFailure,
} from "./link-errors";
import { ProgramSlots, type Slot } from "./program-slots";
import { ChannelRefused, type SshChannel, type SshTransport, type StartedProgram } from "./transport";
import { TransportGroup } from "./transport-group";

/**
 * How often a refused program is retried before the link logs in again. That takes about 0.1 s, which is enough for sshd to
 * forget the programs that have ended.
 */
const RETRIES_BEFORE_NEXT_LOGIN = 5;
/** The pause before a retry starts at 0, because the round trip usually gives sshd enough time, and grows by this step. */
const RETRY_DELAY_STEP_MS = 10;
const MAX_RETRY_DELAY_MS = 100;

/** A program that has started, and the slot that it occupies. */
export type ProgramChannel = StartedProgram & Pick<Slot, "free" | "setIdle">;

interface StartRequest {
  readonly command: string;
  readonly description: string;
  readonly deadline: Deadline;
}

export class SshLink {
  private readonly lossController = new AbortController();
  /** Aborted when the connection is lost or closed, with a {@link HostUnreachable} as its reason. */
  readonly lost: AbortSignal = this.lossController.signal;
  private readonly slots = new ProgramSlots();
  private readonly transports: TransportGroup;

  /** @param logInAgain opens another connection like `transport` */
  constructor(
    transport: SshTransport,
    private readonly hostName: string,
    logInAgain: () => Promise<SshTransport>,
  ) {
    // Each forwarded connection adds a listener, and there may be any number of them.
    setMaxListeners(0, this.lost);
    this.transports = new TransportGroup(transport, logInAgain, (failure) => this.markLost(failure));
  }

  /** Whether every program on this connection only waits for input, so that the connection may be pooled. */
  isIdle(): boolean {
    return this.slots.areAllIdle();
  }

  /**
   * Starts `command` through the login shell. Rejects when the connection is lost or the deadline has passed.
   * @param description the command as messages show it
   */
  async startCommand(command: string, description: string, deadline: Deadline): Promise<ProgramChannel> {
    const { free, setIdle } = await this.slots.take(deadline, () =>
      createStartTimeoutError(this.hostName, `no free channel for \`${description}\``, deadline),
    );
    try {
      const { channel, exitCode } = await this.startWithRetries({ command, description, deadline });
      channel.once("close", free);
      return { channel, exitCode, free, setIdle };
    } catch (error) {
      free();
      throw error;
    }
  }

  /** Opens a TCP connection from the host, which needs no slot. Rejects with `DialFailed`, or with the reason of {@link lost}. */
  async openForwardedConnection(address: string, port: number, deadline: Deadline): Promise<SshChannel> {
    const target = joinHostAndPort(address, port);
    this.lost.throwIfAborted();
    const opening = this.transports.first.forward(address, port);
    try {
      return await deadline.race(opening, () => createDialTimeoutError(this.hostName, target, deadline));
    } catch (error) {
      opening.then(discardLateChannel, ignore);
      this.lost.throwIfAborted();
      throw needsExplanation(error) ? explainDialFailure(this.hostName, target, error) : error;
    }
  }

  /** Closes the connection without waiting for the host, and resolves when it is closed. */
  async close(): Promise<void> {
    if (this.lost.aborted) return;
    const closed = once(this.lost, "abort");
    this.transports.first.destroy();
    await closed;
  }

  private async startWithRetries(request: StartRequest): Promise<StartedProgram> {
    for (let retries = 0; ; retries++) {
      const outcome = await this.tryToStart(request);
      if (outcome !== "refused") return outcome;
      // Another login cannot help if each program already has a connection of its own.
      const sharesConnections = this.transports.size < this.slots.takenCount;
      if (retries >= RETRIES_BEFORE_NEXT_LOGIN && sharesConnections) void this.transports.tryToGrow();
      await delay(Math.min(MAX_RETRY_DELAY_MS, retries * RETRY_DELAY_STEP_MS, request.deadline.remaining()));
    }
  }

  /** @returns "refused" if sshd has started nothing, and there is time for another attempt */
  private async tryToStart({
    command,
    description,
    deadline,
  }: StartRequest): Promise<StartedProgram | "refused"> {
    this.lost.throwIfAborted();
    const opening = this.transports.exec(command);
    try {
      return await deadline.race(opening, () =>
        createStartTimeoutError(this.hostName, `\`${description}\` was not started`, deadline),
      );
    } catch (error) {
      opening.then(({ channel }) => discardLateChannel(channel), ignore);
      this.lost.throwIfAborted();
      if (error instanceof ChannelRefused && deadline.remaining() > 0) return "refused";
      throw needsExplanation(error) ? createNotStartedError(this.hostName, description, error) : error;
    }
  }

  private markLost(failure: string | undefined): void {
    if (this.lost.aborted) return;
    this.lossController.abort(createConnectionLostError(this.hostName, failure));
    // The programs that wait for a slot go on to `tryToStart`, which throws that error.
    this.slots.endAllWaits();
    this.transports.destroy();
  }
}

/** Whether the error comes from the SSH client, and so does not name the host or a fix yet. */
function needsExplanation(error: unknown): error is Error {
  return error instanceof Error && !(error instanceof HostUnreachable);
}

/** Closes a channel that has opened after its deadline. */
function discardLateChannel(channel: SshChannel): void {
  channel.on("error", ignore);
  channel.resume();
  channel.stderr?.resume();
  channel.close();
}

function ignore(): void {}
