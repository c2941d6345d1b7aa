/**
 * Implements {@link Host.append} with a coprocess. A move appends to its journal dozens of times, often while writes
 * are paused.
 */
import { join } from "node:path";
import { readShellText } from "../script";
import { Coprocess } from "./coprocess";
import type { ExecContext } from "./program";

/** Appends to one file on one host. */
export class Appender extends Coprocess {
  /** The coprocess does not hold the host lock, which would keep the next run waiting. That run's claim ends it. */
  constructor({ hostLock, ...host }: ExecContext, path: string) {
    const input = [path, ...(hostLock?.args ?? ["", ""])];
    super(host, readShellText(join(__dirname, "scripts/append.sh")), input.join("\n"));
  }

  /** Resolves when the host has synced all bytes. After a failure it is not known how much was written. */
  async append(content: string): Promise<void> {
    const bytes = Buffer.from(content);
    let stdout = "";
    await this.sendRequest(bytes, (chunk) => {
      stdout += chunk.toString();
      const counts = stdout.matchAll(/^(\d+) bytes? .*copied/gm);
      return [...counts].reduce((sum, [, count]) => sum + Number(count), 0) >= bytes.length || undefined;
    });
  }
}
