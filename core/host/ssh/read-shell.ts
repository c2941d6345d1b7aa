/**
 * One shell process that waits on a host for scripts that only read, and the queue of those reads. `run-read.ts` creates the
 * shells, and is their supervisor: it decides what becomes of the queue when a read stalls or fails.
 *
 * The life of a read:
 * 1. `run` adds it to the queue.
 * 2. At the end of the tick, all new commands are written to the shell at once, so that they share one round trip.
 * 3. The shell runs them in order, so each result belongs to the first read in the queue.
 *
 * The shell is `starting`, then alternates between `busy` and `idle`, and has finally `ended`: because it was idle for too long,
 * because a read has timed out or printed too much, or because its process or connection is gone.
 */
import { setImmediate } from "node:timers/promises";
import { CommandFailed } from "../../engine/errors";
import type { ShellText } from "../contract";
import { Deadline } from "../deadline";
import { createOutputMark } from "../output";
import { quote } from "../quote";
import type { ExecContext } from "./exec-context";
import { renderMarkedCommand } from "./marked-command";
import { createCommandTimeoutError, type RemoteProgram } from "./program";
import { reportRequest } from "./requests";
import { ResultReader, type ReadResult } from "./result-reader";
import { createOutputLimitError } from "./run";
import { startProgram } from "./start-program";

/** An idle shell ends, because sshd may allow only a few programs on a connection. */
const IDLE_TIMEOUT_MS = 3_000;
/** The shell exits after this time, because it would not notice a cut network. */
const LIFE_SECONDS = 600;
/** An older shell gets no more scripts, so that its last one ends within {@link LIFE_SECONDS}. */
const MAX_REUSE_AGE_MS = 120_000;
/** A read that has run for this long has stalled, and no other read should wait behind it. */
const STALL_MS = 1_000;
const START_TIMEOUT_MS = 30_000;

export interface Read extends ShellText {
  /** The script's file name. */
  readonly name: string;
  /** The read as messages show it. */
  readonly description: string;
  /** Counts from when the script before it has ended, so the wait in the queue is not included. */
  readonly timeoutMs: number;
  readonly maxBytes: number;
}

export interface PendingRead extends Read {
  readonly context: ExecContext;
  readonly resolve: (result: ReadResult | Promise<ReadResult>) => void;
  readonly reject: (error: unknown) => void;
}

export interface ReadShellSupervisor {
  /** The running read has stalled. The reads behind it stay in the queue. */
  onStall(waitingReads: readonly PendingRead[]): void;
  /** The running read has failed, and the shell has ended. The supervisor must settle that read and those behind it. */
  onFailure(failedRead: PendingRead, error: Error, waitingReads: readonly PendingRead[]): void;
}

type ShellState =
  | { readonly kind: "starting" }
  | { readonly kind: "busy"; readonly program: RemoteProgram; readonly readBeganAt: number }
  | { readonly kind: "idle"; readonly program: RemoteProgram }
  | { readonly kind: "ended" };

export class ReadShell {
  private state: ShellState = { kind: "starting" };
  /** The timers of the current state. */
  private timers: NodeJS.Timeout[] = [];
  private isRetired = false;
  private readonly createdAt = performance.now();
  private readonly hostName: string;
  private readonly started: Promise<RemoteProgram>;

  private readonly mark = createOutputMark();
  private readonly renderer = new CommandRenderer(this.mark);
  private readonly results = new ResultReader(this.mark);
  /** The reads without a result, in order. */
  private readonly queue: PendingRead[] = [];
  /** The commands that wait for the end of this tick. */
  private readonly outbox: { readonly scriptName: string; readonly text: string }[] = [];
  private hasSentCommands = false;

  constructor(
    context: ExecContext,
    private readonly supervisor: ReadShellSupervisor,
  ) {
    this.hostName = context.connection.name;
    // The shell itself takes no host lock, because it may serve several runs. Each command takes that of its own read.
    this.started = this.start({ ...context, hostLock: undefined });
    this.started.catch((error: unknown) => this.failAllReads(error));
  }

  /** Whether the shell may be given another read. */
  isUsable(): boolean {
    const { state } = this;
    const now = performance.now();
    const isStalled = state.kind === "busy" && now - state.readBeganAt > STALL_MS;
    return state.kind !== "ended" && !isStalled && now - this.createdAt < MAX_REUSE_AGE_MS;
  }

  /** Ends the shell as soon as it is idle. */
  retire(): void {
    this.isRetired = true;
    if (this.state.kind === "idle") this.becomeIdle(this.state.program);
  }

  run(context: ExecContext, read: Read): Promise<ReadResult> {
    return new Promise((resolve, reject) => {
      const text = this.renderer.render(context, read);
      this.queue.push({ ...read, context, resolve, reject });
      if (this.state.kind === "idle") this.turnToNextRead(this.state.program);

      this.outbox.push({ scriptName: read.name, text });
      const isFirstOfTick = this.outbox.length === 1;
      // Sending fails only if the shell does not start, and the constructor passes that error to every read.
      if (isFirstOfTick) this.sendOutboxAfterTick().catch(() => undefined);
    });
  }

  private async start(context: ExecContext): Promise<RemoteProgram> {
    const argv = ["timeout", String(LIFE_SECONDS), "sh"];
    const { program } = await startProgram(context, argv, () => new Deadline(START_TIMEOUT_MS));
    program.read((chunk) => this.receive(program, chunk));
    program.ended.then(
      (code) => this.onExit(program, code),
      (error: unknown) => this.failAllReads(error),
    );
    this.turnToNextRead(program);
    return program;
  }

  private async sendOutboxAfterTick(): Promise<void> {
    const [program] = await Promise.all([this.started, setImmediate()]);
    if (this.state.kind === "ended") return;
    const commands = this.outbox.splice(0);
    const scriptNames = commands.map(({ scriptName }) => scriptName);
    reportRequest(this.hostName, scriptNames, { opensSession: !this.hasSentCommands });
    this.hasSentCommands = true;
    program.write(commands.map(({ text }) => text).join(""));
  }

  private receive(program: RemoteProgram, chunk: Buffer): void {
    this.results.push(chunk);
    while (this.queue.length > 0) {
      const result = this.results.takeResult();
      if (!result) break;
      this.queue.shift()?.resolve(result);
      this.turnToNextRead(program);
    }
    const [read] = this.queue;
    if (read && this.results.isCurrentPartLongerThan(read.maxBytes))
      this.failRunningRead(createOutputLimitError(this.hostName, read.description, read.maxBytes));
  }

  private turnToNextRead(program: RemoteProgram): void {
    const [read] = this.queue;
    if (read) this.becomeBusy(program, read);
    else this.becomeIdle(program);
  }

  private becomeBusy(program: RemoteProgram, { description, timeoutMs }: PendingRead): void {
    const onTimeout = () =>
      this.failRunningRead(createCommandTimeoutError(this.hostName, description, timeoutMs));
    const onStall = () => this.supervisor.onStall(this.queue.slice(1));
    program.setIdle(false);
    this.enterState({ kind: "busy", program, readBeganAt: performance.now() }, [
      setTimeout(onTimeout, timeoutMs),
      setTimeout(onStall, STALL_MS),
    ]);
  }

  private becomeIdle(program: RemoteProgram): void {
    const endShell = () => {
      this.enterState({ kind: "ended" });
      program.finish().catch(() => undefined);
    };
    const idleTimeoutMs = this.isRetired ? 0 : IDLE_TIMEOUT_MS;
    program.setIdle(true);
    this.enterState({ kind: "idle", program }, [setTimeout(endShell, idleTimeoutMs).unref()]);
  }

  private enterState(state: ShellState, timers: NodeJS.Timeout[] = []): void {
    for (const timer of this.timers) clearTimeout(timer);
    this.state = state;
    this.timers = timers;
  }

  /** The shell's process has exited, which counts as a failure of the running read, if there is one. */
  private onExit(program: RemoteProgram, code: number): void {
    const [read] = this.queue;
    if (!read) return this.abandon();
    const output = program.stderr();
    this.failRunningRead(new CommandFailed(this.hostName, read.description, { code, output }));
  }

  private failRunningRead(error: Error): void {
    this.abandon();
    const [failedRead, ...waitingReads] = this.queue.splice(0);
    if (failedRead) this.supervisor.onFailure(failedRead, error, waitingReads);
  }

  /** The shell has not started, or its connection is lost. Another shell would fare no better. */
  private failAllReads(error: unknown): void {
    this.abandon();
    for (const { reject } of this.queue.splice(0)) reject(error);
  }

  private abandon(): void {
    const { state } = this;
    if (state.kind === "busy" || state.kind === "idle") state.program.abandon();
    this.enterState({ kind: "ended" });
  }
}

/** Renders the commands for one shell. Each script is sent only once, and is then kept in a variable of that shell. */
class CommandRenderer {
  private readonly variablesByScript = new Map<string, string>();

  constructor(private readonly mark: string) {}

  render({ hostLock }: ExecContext, { text, args }: Read): string {
    // Quoting may throw, so it comes before the script counts as sent.
    const quotedText = quote(text);
    const quotedArgs = args.map(quote).join(" ");
    const existingVariable = this.variablesByScript.get(text);
    const variable = existingVariable ?? `pulumi_zookeeper_script_${this.variablesByScript.size}`;
    this.variablesByScript.set(text, variable);
    const command = renderMarkedCommand(`sh -c "$${variable}" sh ${quotedArgs}`, this.mark, hostLock);
    return existingVariable ? command : `${variable}=${quotedText}\n${command}`;
  }
}
