/**
 * A shell that waits on a host for scripts, so that they start quickly during the write pause: see {@link Host.warmUp}. A script
 * then takes one round trip, and neither a login shell nor sudo has to start. `marked-command.ts` has the protocol.
 *
 * The scripts that are requested in the same tick form a _batch_, which shares one round trip and runs in sequence. Each script is
 * answered as soon as it has ended, so that an urgent script can be sent together with a slow one.
 */
import { setImmediate } from "node:timers/promises";
import { CommandFailed } from "../../engine/errors";
import type { RunResult } from "../contract";
import { createOutputMark } from "../output";
import { abbreviateCommand, quote } from "../quote";
import { Coprocess } from "./coprocess";
import type { ExecContext, HostLock } from "./exec-context";
import { PARTS_PER_RESULT, renderMarkedCommand } from "./marked-command";
import { reportRequest } from "./requests";

interface Request {
  /** The script's file name. */
  readonly name: string;
  readonly argv: readonly string[];
  readonly hostLock?: HostLock;
  /** The program's standard input. @default none */
  readonly stdin?: string;
  /** After this time, the program and its children are stopped, and the exit code is 124. At most {@link MAX_TIMEOUT_MS}. */
  readonly timeoutMs?: number;
}

interface PendingRequest extends Request {
  readonly resolve: (result: RunResult) => void;
  readonly reject: (error: unknown) => void;
}

/** The longest time limit that a request may have. */
export const MAX_TIMEOUT_MS = 120_000;
/** How long a batch may take, in addition to the longest time limit in it. */
const BATCH_TIMEOUT_MS = 30_000;
/** An upper bound for a shell's age when a batch begins. `Coprocess` replaces older shells a little earlier than this. */
const MAX_AGE_AT_BATCH_MS = 30_000;

/** Without SHLVL, each bash that the shell starts would take itself for the login shell, and read the start-up files again. */
const FIRST_COMMAND = "export SHLVL=1";

export class WarmShell extends Coprocess {
  protected override readonly lifeSeconds = (MAX_AGE_AT_BATCH_MS + BATCH_TIMEOUT_MS + MAX_TIMEOUT_MS) / 1000;
  private lastBatch: "none" | "unfinished" | "answered" = "none";
  private readonly nextBatch: PendingRequest[] = [];

  constructor(private readonly context: ExecContext) {
    super(context, "exec sh", FIRST_COMMAND);
  }

  /**
   * Whether callers should use the shell now: it has answered its last batch. So it is not free before {@link putIntoService},
   * nor while a batch runs, nor after a batch that has timed out or lost its connection.
   */
  get isFree(): boolean {
    return this.lastBatch === "answered";
  }

  /** Runs a trivial command, which shows that the shell works, and makes it free. */
  async putIntoService(hostLock: HostLock | undefined): Promise<void> {
    await this.run({ name: "true", argv: ["true"], hostLock });
  }

  /** @throws CommandFailed unless the exit code is 0 */
  async run(request: Request): Promise<RunResult> {
    const result = await this.addToNextBatch(request);
    const { code, stdout, stderr } = result;
    if (code === 0) return result;
    const output = stderr.trim() || stdout;
    throw new CommandFailed(this.context.connection.name, abbreviateCommand(request.argv), { code, output });
  }

  private addToNextBatch(request: Request): Promise<RunResult> {
    return new Promise((resolve, reject) => {
      this.nextBatch.push({ ...request, resolve, reject });
      const isFirstOfTick = this.nextBatch.length === 1;
      if (isFirstOfTick) void this.sendBatchAfterTick();
    });
  }

  private async sendBatchAfterTick(): Promise<void> {
    await setImmediate();
    const requests = this.nextBatch.splice(0);
    try {
      await this.sendBatch(requests);
    } catch (error) {
      for (const { reject } of requests) reject(error);
    }
  }

  private async sendBatch(requests: readonly PendingRequest[]): Promise<void> {
    this.lastBatch = "unfinished";
    await Promise.all(requests.flatMap(({ hostLock }) => hostLock?.acquire() ?? []));

    const mark = createOutputMark();
    const text = requests.map((request) => renderRequest(request, mark)).join("");
    const scriptNames = requests.map(({ name }) => name);
    reportRequest(this.context.connection.name, scriptNames);

    const response = new BatchResponse(requests, mark);
    const timeoutMs = BATCH_TIMEOUT_MS + Math.max(...requests.map((request) => request.timeoutMs ?? 0));
    await this.sendRequest(Buffer.from(text), (chunk) => response.receive(chunk), timeoutMs);
    // The shell becomes free before the last request is answered, so that its caller can use the shell again at once.
    this.lastBatch = "answered";
    response.answerEndedRequests();
  }
}

function renderRequest({ argv, hostLock, stdin, timeoutMs }: Request, mark: string): string {
  const input = stdin === undefined ? "" : `printf %s ${quote(stdin)} | `;
  const limit = timeoutMs === undefined ? "" : `timeout -k 3 ${Math.ceil(timeoutMs / 1000)} `;
  return renderMarkedCommand(`${input}${limit}${argv.map(quote).join(" ")}`, mark, hostLock);
}

/** Collects the shell's output for one batch, whose results come in the order of the requests. */
class BatchResponse {
  private output = Buffer.alloc(0);
  private results: RunResult[] = [];
  private answeredCount = 0;

  constructor(
    private readonly requests: readonly PendingRequest[],
    private readonly mark: string,
  ) {}

  /**
   * Answers requests as their results arrive, except for the chunk that completes the batch.
   * @returns undefined while more output is expected, as `Coprocess.sendRequest` requires
   */
  receive(chunk: Buffer): "complete" | undefined {
    this.output = Buffer.concat([this.output, chunk]);
    this.results = parseCompleteResults(this.output.toString("utf8"), this.mark);
    if (this.results.length >= this.requests.length) return "complete";
    this.answerEndedRequests();
    return undefined;
  }

  answerEndedRequests(): void {
    for (const result of this.results.slice(this.answeredCount)) {
      this.requests[this.answeredCount]?.resolve(result);
      this.answeredCount++;
    }
  }
}

/** Returns the results of the scripts that have ended so far. */
function parseCompleteResults(output: string, mark: string): RunResult[] {
  // The text after the last mark is incomplete.
  const parts = output.split(mark).slice(0, -1);
  const results: RunResult[] = [];
  while (parts.length >= PARTS_PER_RESULT) {
    const [stdout = "", code, stderr = ""] = parts.splice(0, PARTS_PER_RESULT);
    results.push({ code: Number(code), stdout, stderr });
  }
  return results;
}
