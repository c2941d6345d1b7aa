/**
 * Replaces a whole file. At any time, the file has either the old content or all of the new content.
 *
 * Order: write to a temporary file in a private subdirectory (see `safe-paths.ts`), set its attributes, sync, compute the
 * checksum on the host. If the checksum matches what we sent, rename the file and sync the directory.
 *
 * The checksum is sent after the content. If the connection is lost, the script on the host only sees the end of its
 * input. Then the last bytes are not the right checksum, and it removes the temporary file.
 *
 * The run needs the host lock only for the rename. If it held the lock while the content is sent, a slow transfer would
 * make the next run wait.
 *
 * The temporary name starts with a dot, because ZooKeeper loads every file that starts with `snapshot.` or `log.`.
 */
import { createHash, randomBytes } from "node:crypto";
import { Refusal } from "../../engine/errors";
import type { StreamOptions, WrittenFile } from "../contract";
import { Deadline } from "../deadline";
import { toFileError } from "../safe-paths";
import { defineScript, toArgv } from "../script";
import type { ExecContext } from "./exec-context";
import type { RemoteProgram } from "./program";
import { startProgram } from "./start-program";

const receiveFileScript = defineScript<{
  path: string;
  suffix: string;
  mode: string;
  owner: string;
  turnFile?: string;
  turnOwner?: string;
}>(__dirname, "scripts/receive-file.sh");

/** The exit code of receive-file.sh if the file on its disk has another checksum than the one that was sent. */
const CHECKSUM_MISMATCH_EXIT_CODE = 22;

/** After the transfer, the host flushes the whole file and reads it back in silence. This allows for 5 MB/s. */
const MIN_DISK_BYTES_PER_MS = 5_000;

export interface WriteOptions extends StreamOptions {
  /** If it is a link, the file that it points to is replaced, not the link. */
  readonly path: string;
  /** How long the host may go without accepting data, and how long it may take to sync a small file. */
  readonly stallMs: number;
}

/** Implements {@link Host.writeFile} and {@link Host.writeStream}. */
export async function writeFileAtomically(
  host: ExecContext,
  content: AsyncIterable<Buffer> | Iterable<Buffer>,
  { path, mode = "", owner = "", stallMs, getSha256 }: WriteOptions,
): Promise<WrittenFile> {
  const suffix = `.pulumi-zookeeper-${randomBytes(6).toString("hex")}`;
  const { hostLock, ...unlocked } = host;
  await hostLock?.acquire();
  const [turnFile, turnOwner] = hostLock?.args ?? [];
  const argv = toArgv(receiveFileScript.render({ path, suffix, mode, owner, turnFile, turnOwner }));
  const { program } = await startProgram(unlocked, argv, () => new Deadline(stallMs));
  let checksumOnHost = "";
  program.read((chunk) => (checksumOnHost += chunk.toString("latin1")));
  try {
    const written = await sendContent(program, content, { stallMs, getSha256 });
    program.write(written.sha256);
    program.channel.end();
    const deadline = new Deadline(stallMs + Math.floor(written.bytes / MIN_DISK_BYTES_PER_MS));
    const code = await deadline.race(program.ended, () => program.createTimeoutError(deadline));
    if (code === CHECKSUM_MISMATCH_EXIT_CODE)
      throw createChecksumRefusal(`${host.connection.name}:${path}`, written, checksumOnHost.trim());
    if (code !== 0) throw toFileError(program.createExitError(code));
    return written;
  } catch (error) {
    // Closing the channel makes the script on the host remove its temporary file.
    program.abandon();
    throw error;
  }
}

/** Sends the content. There is no overall timeout: only a stall of `stallMs` fails the transfer. */
async function sendContent(
  program: RemoteProgram,
  content: AsyncIterable<Buffer> | Iterable<Buffer>,
  { stallMs, getSha256 }: Pick<WriteOptions, "stallMs" | "getSha256">,
): Promise<WrittenFile> {
  const hash = createHash("sha256");
  let bytes = 0;
  const writer = new ChunkWriter(program, stallMs);
  try {
    for await (const chunk of content) {
      writer.throwIfFailed();
      if (!getSha256) hash.update(chunk);
      bytes += chunk.length;
      await writer.write(chunk);
    }
  } finally {
    writer.stopTimer();
  }
  return { bytes, sha256: getSha256?.() ?? hash.digest("hex") };
}

/** Writes to a program's input, one chunk at a time. A write fails if the program ends, or does not accept it within `stallMs`. */
class ChunkWriter {
  private failure: Error | undefined;
  private rejectPendingWrite: ((error: Error) => void) | undefined;
  private readonly stallTimer: NodeJS.Timeout;

  constructor(
    private readonly program: RemoteProgram,
    stallMs: number,
  ) {
    // A write to a channel that was closed never calls back. So the end of the program stops the wait.
    program.ended.then(
      (code) => this.fail(toFileError(program.createExitError(code))),
      (error: Error) => this.fail(error),
    );
    this.stallTimer = setTimeout(() => {
      // Without a pending write, it is the content that is slow, and not the host.
      if (this.rejectPendingWrite) this.fail(program.createTimeoutError(new Deadline(stallMs)));
      else this.stallTimer.refresh();
    }, stallMs);
  }

  throwIfFailed(): void {
    if (this.failure) throw this.failure;
  }

  async write(chunk: Buffer): Promise<void> {
    this.stallTimer.refresh();
    await new Promise<void>((resolve, reject) => {
      this.rejectPendingWrite = reject;
      this.program.write(chunk, resolve);
    });
    this.rejectPendingWrite = undefined;
  }

  stopTimer(): void {
    clearTimeout(this.stallTimer);
  }

  private fail(error: Error): void {
    this.failure = error;
    this.rejectPendingWrite?.(error);
  }
}

function createChecksumRefusal(where: string, { bytes, sha256 }: WrittenFile, found: string): Refusal {
  return new Refusal([
    {
      code: "file-damaged-in-writing",
      where,
      found: `SHA-256 ${found || "nothing"} after writing ${bytes} bytes`,
      expected: sha256,
      fix: "The old file is unchanged. The host's disk or memory may be faulty: check dmesg there.",
    },
  ]);
}
