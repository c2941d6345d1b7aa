/**
 * Implements {@link Host.append} with a coprocess, a program that keeps running on the host. A move appends to its
 * journal dozens of times, often while writes are paused, and starting a program for each append would lengthen that
 * pause.
 */
import { join } from "node:path";
import { MigrationError } from "../../engine/errors";
import { readShellText } from "../script";
import { Coprocess } from "./coprocess";
import type { ExecContext } from "./exec-context";

/** Matches what append.sh prints after each write: dd's `12 bytes copied, …`, and `size=100 112` with the file's sizes. */
const WRITE_REPORT = /^(\d+) bytes? .*copied.*\nsize=(\d+) (\d+)\n/gm;

/** Appends to one file on one host. */
export class Appender extends Coprocess {
  private readonly location: string;

  /**
   * The coprocess is started without the host lock (`host-lock.ts`), because the next run would have to wait until it ends.
   * Instead, append.sh gets the lock's file and holder as input, and the next run kills it when it claims the host.
   */
  constructor({ hostLock, ...host }: ExecContext, path: string) {
    const [lockFile, lockHolder] = hostLock?.args ?? ["", ""];
    const input = [path, lockFile, lockHolder].join("\n");
    super(host, readShellText(join(__dirname, "scripts/append.sh")), input);
    this.location = `${host.connection.name}:${path}`;
  }

  /**
   * Resolves when the host has synced all bytes, and the file has grown by as many. It grows by more if two hosts are the
   * same machine. After a failure it is not known how much was written.
   */
  async append(content: string): Promise<void> {
    const bytes = Buffer.from(content);
    let stdout = "";
    const growth = await this.sendRequest(bytes, (chunk) => {
      stdout += chunk.toString();
      const { writtenBytes, grownBytes } = sumWriteReports(stdout);
      return writtenBytes < bytes.length ? undefined : grownBytes;
    });
    if (growth >= bytes.length) return;
    throw new MigrationError(
      "append-not-stored",
      `${this.location}: ${bytes.length} bytes were appended, but the file's size changed by ${growth}. Check the host's dd, and whether another program truncates the file.`,
    );
  }
}

/** The host may need several writes for one append, and reports each. */
function sumWriteReports(stdout: string): { writtenBytes: number; grownBytes: number } {
  let writtenBytes = 0;
  let grownBytes = 0;
  for (const [, count, sizeBefore, sizeAfter] of stdout.matchAll(WRITE_REPORT)) {
    writtenBytes += Number(count);
    grownBytes += Number(sizeAfter) - Number(sizeBefore);
  }
  return { writtenBytes, grownBytes };
}
