/**
 * Reads files: small ones at once, large ones as a stream of the bytes that they had when the read began.
 *
 * A stream ends without an error only if the program on the host has ended with code 0 and all announced bytes have
 * come. A snapshot that was cut off must not look like a short one.
 */
import { once } from "node:events";
import { Readable } from "node:stream";
import { CommandFailed, HostUnreachable, Refusal } from "../../engine/errors";
import type { ReadOptions } from "../contract";
import { Deadline } from "../deadline";
import { toFileError } from "../safe-paths";
import { defineScript, toArgv } from "../script";
import type { ExecContext } from "./exec-context";
import { frameProgram } from "./frame";
import type { RemoteProgram } from "./program";
import { runRead } from "./run-read";
import { startFramedProgram } from "./start-program";

const MIB = 1024 * 1024;
/** Only our own records, such as the journal, and the kernel's tables may be larger than a configuration file. */
const LARGE_FILES = { paths: /^\/(?:var\/lib\/pulumi-zookeeper|proc\/net)\//, maxMib: 64 };
const MAX_CONFIG_FILE_MIB = 8;

const readFileScript = defineScript<{ path: string; maxBytes: number; expectedUid?: number }>(
  __dirname,
  "scripts/read-file.sh",
);
const sendFileScript = defineScript<{
  path: string;
  offset: number;
  withoutPadding: boolean;
  lastBytes?: number;
}>(__dirname, "scripts/send-file.sh");

/** Implements {@link Host.readFile}. */
export async function readFile(
  host: ExecContext,
  path: string,
  { stallMs, processUid }: { readonly stallMs: number; readonly processUid?: number },
): Promise<Buffer | undefined> {
  const maxMib = LARGE_FILES.paths.test(path) ? LARGE_FILES.maxMib : MAX_CONFIG_FILE_MIB;
  // We ask for one byte more than allowed, to notice a file that is too large. LC_ALL=C keeps "No such file" in
  // English.
  const { text, args } = readFileScript.render({
    path,
    maxBytes: maxMib * MIB + 1,
    expectedUid: processUid,
  });
  const description = `read ${path}`;
  const { code, stdout, stderr } = await runRead(host, {
    name: readFileScript.name,
    description,
    text: `export LC_ALL=C\n${text}`,
    args,
    pipesUntrustedWriters: true,
    timeoutMs: stallMs,
    maxBytes: maxMib * MIB + 1,
  });
  if (code === 1 && /: No such file or directory\s*$/.test(stderr)) return undefined;
  if (code !== 0)
    throw toFileError(new CommandFailed(host.connection.name, description, { code, output: stderr.trim() }));
  if (stdout.length <= maxMib * MIB) return stdout;
  const where = `${host.connection.name}:${path}`;
  const fix = "Check that the path in the arguments names the configuration file, and correct it.";
  throw new Refusal([
    {
      code: "file-too-large",
      where,
      message: `the file is above ${maxMib} MiB, which is the limit.`,
      fix,
    },
  ]);
}

/**
 * Implements {@link Host.readStream}. Resolves when the host has opened the file, so it rejects for a missing file.
 * @param options.stallMs how long the reader may wait for the next byte
 */
export async function readStream(
  host: ExecContext,
  path: string,
  { start: from = 0, withoutPadding = false, lastBytes, stallMs }: ReadOptions & { readonly stallMs: number },
): Promise<Readable> {
  const argv = toArgv(sendFileScript.render({ path, offset: from, withoutPadding, lastBytes }));
  const framed = frameProgram(argv, { kind: "fixed", data: "" }, host.hostLock?.args);
  const { program, deadline } = await startFramedProgram(host, framed, () => new Deadline(stallMs));
  const announcedLength = waitForAnnouncedLength(program);
  const checkLength = async (receivedBytes: number) => {
    const length = await announcedLength;
    if (receivedBytes === length) return undefined;
    return createTruncatedFileError(host.connection.name, path, `${receivedBytes} of ${length}`);
  };
  const stream = new RemoteReadable(program, stallMs, checkLength);
  try {
    // The announced length shows that the file is open. If it cannot be opened, the stream fails instead.
    const opened = Promise.race([announcedLength, rejectOnError(stream)]);
    await deadline.race(opened, () => program.createTimeoutError(deadline));
    return stream;
  } catch (error) {
    stream.destroy();
    throw error;
  }
}

function rejectOnError(stream: Readable): Promise<never> {
  return once(stream, "error").then(([error]: unknown[]) => Promise.reject(error));
}

/** send-file.sh prints `length=BYTES` on standard error once it has opened the file. */
function waitForAnnouncedLength(program: RemoteProgram): Promise<number> {
  return new Promise((resolve) => {
    const resolveIfAnnounced = () => {
      const length = /^length=(\d+)\n/m.exec(program.stderr())?.[1];
      if (length !== undefined) resolve(Number(length));
    };
    program.channel.stderr.on("data", resolveIfAnnounced);
    resolveIfAnnounced();
  });
}

/** A program's standard output as a stream, which fails if the program fails or stalls. */
class RemoteReadable extends Readable {
  private received = 0;
  /** The timer that runs while the reader waits for data. */
  private stallTimer: NodeJS.Timeout | undefined;

  /** @param checkLength returns the error for a stream that ended after `received` bytes; undefined if it is complete */
  constructor(
    private readonly program: RemoteProgram,
    private readonly stallMs: number,
    checkLength: (received: number) => Promise<Error | undefined>,
  ) {
    super({ highWaterMark: MIB });
    program.read((chunk) => {
      this.received += chunk.length;
      clearTimeout(this.stallTimer);
      if (!this.push(chunk)) program.channel.pause();
    });
    program.ended.then(
      async (code) => {
        clearTimeout(this.stallTimer);
        const error =
          code === 0 ? await checkLength(this.received) : toFileError(program.createExitError(code));
        if (error) this.destroy(error);
        else this.push(null);
      },
      (error: Error) => this.destroy(error),
    );
  }

  override _read(): void {
    clearTimeout(this.stallTimer);
    this.stallTimer = setTimeout(
      () => this.destroy(this.program.createTimeoutError(new Deadline(this.stallMs))),
      this.stallMs,
    );
    this.program.channel.resume();
  }

  override _destroy(error: Error | null, callback: (error: Error | null) => void): void {
    clearTimeout(this.stallTimer);
    if (!this.readableEnded) this.program.abandon();
    callback(error);
  }
}

function createTruncatedFileError(host: string, path: string, received: string): HostUnreachable {
  return new HostUnreachable(host, {
    code: "file-shortened",
    failureCause: "failed",
    reason: `${path} became shorter while it was read: received ${received} bytes`,
    fix: "A program on the host truncates the file. Run the same command again when that program has ended.",
  });
}
