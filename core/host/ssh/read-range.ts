/**
 * Implements {@link Host.readRange} with a coprocess. The relay reads a growing log several times a second, perhaps for
 * weeks.
 */
import { join } from "node:path";
import type { ByteRange } from "../contract";
import { createOutputMark } from "../output";
import { readShellText } from "../script";
import { Coprocess } from "./coprocess";
import type { ExecContext } from "./program";

export class RangeReader extends Coprocess {
  constructor(
    host: ExecContext,
    private readonly mark = createOutputMark(),
  ) {
    super(host, readShellText(join(__dirname, "scripts/read-range.sh")), mark);
  }

  async read(path: string, { start, length }: ByteRange): Promise<Buffer | undefined> {
    if (path.includes("\n")) throw new TypeError(`not a path of one line: ${JSON.stringify(path)}`);
    const ending = this.mark.length + 1;
    const received = Buffer.allocUnsafe(length + ending);
    let size = 0;
    const sign = await this.sendRequest(Buffer.from(`${start} ${length} ${path}\n`), (chunk) => {
      size += chunk.copy(received, size);
      const last = received.toString("latin1", Math.max(0, size - ending), size);
      return last.length === ending && last.startsWith(this.mark) ? last.at(-1) : undefined;
    });
    return sign === "+" ? received.subarray(0, size - ending) : undefined;
  }
}
