/**
 * A shell that waits on a host for scripts that only read. A channel of its own would cost each script two round trips, a
 * login shell and sudo. Here, all scripts that are requested in the same tick share one round trip.
 *
 * The shell belongs to the SSH connection, and so passes through the connection pool to the next operation. It runs the
 * scripts in sequence, so one that waits or takes long needs a channel of its own.
 */
import { setImmediate } from "node:timers/promises";
import { CommandFailed } from "../../engine/errors";
import type { ShellText } from "../contract";
import { Deadline } from "../deadline";
import { createOutputMark } from "../output";
import { quote } from "../quote";
import type { SshLink } from "./link";
import { createCommandTimeoutError, startProgram, type ExecContext, type RemoteProgram } from "./program";
import { reportRequest } from "./requests";
import { createOutputLimitError } from "./run";
import { renderMarkedCommand } from "./warm-shell";

/** An idle shell ends, because sshd may allow only a few programs on a connection. */
const IDLE_TIMEOUT_MS = 3_000;
/** The shell exits after this time, because it would not notice a cut network. */
const LIFE_SECONDS = 600;
/** An older shell gets no more scripts, so that its last one ends within {@link LIFE_SECONDS}. */
const MAX_REUSE_AGE_MS = 120_000;
/** No read waits behind a script that has run for this long, as on a disk that hangs. */
const STALL_MS = 1_000;
const START_TIMEOUT_MS = 30_000;

export interface Read extends ShellText {
  /** The script's file name. */
  readonly name: string;
  /** The read as messages show it. */
  readonly description: string;
  /** Counts from the end of the script before it. */
  readonly timeoutMs: number;
  readonly maxBytes: number;
}

export interface ReadResult {
  readonly code: number;
  readonly stdout: Buffer;
  readonly stderr: string;
}

interface PendingRead extends Read {
  readonly context: ExecContext;
  readonly resolve: (result: ReadResult | Promise<ReadResult>) => void;
  readonly reject: (error: unknown) => void;
  /** Whether another shell runs this read too, because the script before it has stalled. */
  isDiverted: boolean;
}

/** The shells of each connection, by whether they use sudo. */
const shells = new WeakMap<SshLink, Map<boolean, ReadShell>>();

/** Runs a script that only reads, under the host lock if the context has one. Any exit code is returned. */
export async function runRead(context: ExecContext, read: Read): Promise<ReadResult> {
  await context.hostLock?.acquire();
  const link = await context.connection.open();
  const bySudo = shells.get(link) ?? new Map<boolean, ReadShell>();
  const running = bySudo.get(context.sudo);
  const shell = running?.isUsable ? running : new ReadShell(context);
  if (shell !== running) running?.retire();
  shells.set(link, bySudo.set(context.sudo, shell));
  return shell.run(context, read);
}

class ReadShell {
  private readonly mark = createOutputMark();
  private readonly startedAt = performance.now();
  private readonly starting: Promise<RemoteProgram>;
  private program: RemoteProgram | undefined;
  private hasEnded = false;
  private idleTimeoutMs = IDLE_TIMEOUT_MS;
  private runningSince: number | undefined;
  /** The first of these reads is running, if it was sent. */
  private readonly pending: PendingRead[] = [];
  private requestCount = 0;
  private unsent: string[] = [];
  /** The shell variable that holds each script's text, which is therefore sent only once. */
  private readonly variables = new Map<string, string>();
  private readonly output = new MarkSplitter(this.mark);
  /** The time limit of the running read, or of the idle shell. */
  private timer: NodeJS.Timeout | undefined;
  private stallTimer: NodeJS.Timeout | undefined;

  constructor(context: ExecContext) {
    this.starting = this.start({ ...context, hostLock: undefined });
    this.starting.catch((error: unknown) => this.failAll(error));
  }

  get isUsable(): boolean {
    const now = performance.now();
    const isStalled = this.pending.length > 0 && now - (this.runningSince ?? now) > STALL_MS;
    return !this.hasEnded && !isStalled && now - this.startedAt < MAX_REUSE_AGE_MS;
  }

  /** Ends the shell as soon as it is idle. */
  retire(): void {
    this.idleTimeoutMs = 0;
    if (this.pending.length === 0) this.restartTimer();
  }

  run(context: ExecContext, read: Read): Promise<ReadResult> {
    return new Promise((resolve, reject) => {
      const command = this.render(context, read);
      if (this.pending.push({ ...read, context, resolve, reject, isDiverted: false }) === 1)
        this.restartTimer();
      if (this.unsent.push(command) === 1) this.send(context.connection.name).catch(() => undefined);
    });
  }

  private async start(context: ExecContext): Promise<RemoteProgram> {
    const argv = ["timeout", String(LIFE_SECONDS), "sh"];
    const { program } = await startProgram(context, argv, () => new Deadline(START_TIMEOUT_MS));
    this.program = program;
    program.read((chunk) => this.receive(chunk));
    program.ended.then(
      (code) =>
        this.failFirst(
          ({ context: { connection }, description }) =>
            new CommandFailed(connection.name, description, { code, output: program.stderr() }),
        ),
      (error: unknown) => this.failAll(error),
    );
    this.restartTimer();
    return program;
  }

  private render({ hostLock }: ExecContext, { text, args }: Read): string {
    const [quotedText, words] = [quote(text), args.map(quote).join(" ")];
    const known = this.variables.get(text);
    const variable = known ?? `pulumi_zookeeper_script_${this.variables.size}`;
    this.variables.set(text, variable);
    const command = renderMarkedCommand(`sh -c "$${variable}" sh ${words}`, this.mark, hostLock);
    return known ? command : `${variable}=${quotedText}\n${command}`;
  }

  private async send(host: string): Promise<void> {
    const [program] = await Promise.all([this.starting, setImmediate()]);
    if (this.hasEnded) return;
    const commands = this.unsent.splice(0);
    reportRequest(
      host,
      this.pending.slice(-commands.length).map(({ name }) => name),
      this.requestCount++ === 0,
    );
    program.write(commands.join(""));
  }

  private receive(chunk: Buffer): void {
    this.output.push(chunk);
    while (this.pending[0] && this.output.parts.length >= 3) {
      const [stdout, code, stderr] = this.output.parts.splice(0, 3) as [Buffer, Buffer, Buffer];
      this.pending.shift()?.resolve({ code: Number(String(code)), stdout, stderr: String(stderr) });
      this.restartTimer();
    }
    if (this.pending[0] && this.output.unmarkedBytes > this.pending[0].maxBytes + this.mark.length)
      this.failFirst(({ context, description, maxBytes }) =>
        createOutputLimitError(context.connection.name, description, maxBytes),
      );
  }

  private restartTimer(): void {
    clearTimeout(this.timer);
    clearTimeout(this.stallTimer);
    const { program } = this;
    if (!program || this.hasEnded) return;
    this.runningSince = performance.now();
    const [running] = this.pending;
    program.setIdle(!running);
    this.timer = running
      ? setTimeout(() => this.failFirst(createTimeoutError), running.timeoutMs)
      : setTimeout(() => this.endIdleShell(program), this.idleTimeoutMs).unref();
    if (running) this.stallTimer = setTimeout(() => this.divertWaitingReads(), STALL_MS);
  }

  /** Repeats the waiting reads together in a shell that takes no others. Reads change nothing, so either answer will do. */
  private divertWaitingReads(): void {
    let shell: ReadShell | undefined;
    for (const read of this.pending.slice(1).filter(({ isDiverted }) => !isDiverted)) {
      shell ??= new ReadShell(read.context);
      shell.run(read.context, read).then(read.resolve, read.reject);
      read.isDiverted = true;
    }
    shell?.retire();
  }

  private endIdleShell(program: RemoteProgram): void {
    this.hasEnded = true;
    program.finish().catch(() => undefined);
  }

  /** The reads behind the failed one have not begun, and move to a new shell. */
  private failFirst(createError: (read: PendingRead) => Error): void {
    const [first, ...others] = this.end();
    if (first && !first.isDiverted) first.reject(createError(first));
    for (const read of others) if (!read.isDiverted) read.resolve(runRead(read.context, read));
  }

  private failAll(error: unknown): void {
    for (const { reject } of this.end()) reject(error);
  }

  private end(): PendingRead[] {
    clearTimeout(this.timer);
    clearTimeout(this.stallTimer);
    if (!this.hasEnded) this.program?.abandon();
    this.hasEnded = true;
    return this.pending.splice(0);
  }
}

function createTimeoutError({ context, description, timeoutMs }: PendingRead): Error {
  return createCommandTimeoutError(context.connection.name, description, timeoutMs);
}

/** Splits a stream at a mark, and copies each byte only a few times however large a part is. */
class MarkSplitter {
  /** The parts that a mark has ended. */
  readonly parts: Buffer[] = [];
  /** The size of the part that has not ended yet. */
  unmarkedBytes = 0;
  private chunks: Buffer[] = [];
  /** The last bytes, which may be the beginning of a mark. */
  private tail: Buffer = Buffer.alloc(0);

  constructor(private readonly mark: string) {}

  push(chunk: Buffer): void {
    let rest = Buffer.concat([this.tail, chunk]);
    this.unmarkedBytes += chunk.length;
    for (let end; (end = rest.indexOf(this.mark)) !== -1;) {
      this.parts.push(Buffer.concat([...this.chunks, rest.subarray(0, end)]));
      rest = rest.subarray(end + this.mark.length);
      [this.chunks, this.unmarkedBytes] = [[], rest.length];
    }
    const safeLength = Math.max(0, rest.length - this.mark.length);
    this.chunks.push(rest.subarray(0, safeLength));
    this.tail = rest.subarray(safeLength);
  }
}
