/**
 * Implements the file methods of a {@link Host} over SSH. It checks the path, waits for the host lock where that is needed, and
 * owns the coprocesses (programs that keep running on the host) that serve appends and ranges. Each method's `context`
 * has the caller's host lock, if it has one.
 */
import type { Readable } from "node:stream";
import { Refusal } from "../../engine/errors";
import type { ByteRange, ReadOptions, StreamOptions, WrittenFile } from "../contract";
import { toFileError } from "../safe-paths";
import { Appender } from "./append";
import type { Coprocess } from "./coprocess";
import type { ExecContext } from "./exec-context";
import { readFile, readStream } from "./read";
import { RangeReader } from "./read-range";
import { reportRequest } from "./requests";
import type { UnfinishedReads } from "./unfinished-reads";
import { writeFileAtomically } from "./write";

export class FileAccess {
  private readonly hostName: string;
  /** One for each file and host lock. */
  private readonly appenders = new Map<string, Appender>();
  private readonly rangeReader: RangeReader;

  /**
   * @param unlocked runs the reads, which do not hold the host lock: see `host-lock.ts`
   * @param stallMs how long a transfer may make no progress
   */
  constructor(
    private readonly unlocked: ExecContext,
    private readonly reads: UnfinishedReads,
    private readonly stallMs: number,
  ) {
    this.hostName = unlocked.connection.name;
    this.rangeReader = new RangeReader(unlocked);
  }

  async readFile(context: ExecContext, path: string, processUid?: number): Promise<Buffer | undefined> {
    this.requireAbsolutePath(path);
    await context.hostLock?.acquire();
    return this.reads.track(readFile(this.unlocked, path, { stallMs: this.stallMs, processUid }));
  }

  async readStream(context: ExecContext, path: string, options: ReadOptions): Promise<Readable> {
    this.requireAbsolutePath(path);
    await context.hostLock?.acquire();
    reportRequest(this.hostName, ["scripts/send-file.sh"], { opensSession: true });
    return readStream(this.unlocked, path, { ...options, stallMs: this.stallMs });
  }

  async readRange(path: string, range: ByteRange): Promise<Buffer | undefined> {
    this.requireAbsolutePath(path);
    return this.rangeReader.read(path, range).catch(rethrowFileError);
  }

  async write(
    context: ExecContext,
    content: AsyncIterable<Buffer> | Iterable<Buffer>,
    options: StreamOptions & { readonly path: string },
  ): Promise<WrittenFile> {
    reportRequest(this.hostName, ["scripts/receive-file.sh"], { opensSession: true });
    this.requireAbsolutePath(options.path);
    return writeFileAtomically(context, content, { ...options, stallMs: this.stallMs });
  }

  async append(context: ExecContext, path: string, content: string): Promise<void> {
    this.requireAbsolutePath(path);
    const key = [path, context.hostLock?.args].join();
    const appender = this.appenders.get(key) ?? new Appender(context, path);
    this.appenders.set(key, appender);
    // Unlike `acquire`, `claim` only shuts earlier runs out, and does not wait for their commands to end.
    await context.hostLock?.claim();
    return appender.append(content).catch(rethrowFileError);
  }

  async renewCoprocesses(): Promise<void> {
    await Promise.all(this.listCoprocesses().map((coprocess) => coprocess.renew()));
  }

  async endCoprocesses(): Promise<void> {
    await Promise.all(this.listCoprocesses().map((coprocess) => coprocess.end()));
  }

  private listCoprocesses(): Coprocess[] {
    return [...this.appenders.values(), this.rangeReader];
  }

  /** Refuses a relative path, which would depend on the directory in which the login shell starts. */
  private requireAbsolutePath(path: string): void {
    if (path.startsWith("/") && !path.endsWith("/")) return;
    throw new Refusal([
      {
        code: "path-not-absolute",
        where: `${this.hostName}:${path}`,
        message: "this is not the full path of a file.",
        fix: "Give a path that starts with a slash, and does not end with one.",
      },
    ]);
  }
}

function rethrowFileError(error: Error): never {
  throw toFileError(error);
}
