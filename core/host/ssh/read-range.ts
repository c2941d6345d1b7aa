/**
 * Implements {@link Host.readRange} with a coprocess. The relay reads a growing log several times a second, perhaps for
 * weeks.
 */
import { join } from "node:path";
import type { Range } from "../contract";
import { newMark } from "../output";
import { readShellText } from "../script";
import type { Starter } from "./program";
import { Resident } from "./resident";

export class RangeReader extends Resident {
  constructor(
    host: Starter,
    private readonly mark = newMark(),
  ) {
    super(host, readShellText(join(__dirname, "scripts/read-range.sh")), mark);
  }

  async read(path: string, { start, length }: Range): Promise<Buffer | undefined> {
    if (path.includes("\n")) throw new TypeError(`not a path of one line: ${JSON.stringify(path)}`);
    const ending = this.mark.length + 1;
    const received = Buffer.allocUnsafe(length + ending);
    let size = 0;
    const sign = await this.ask(Buffer.from(`${start} ${length} ${path}\n`), (chunk) => {
      size += chunk.copy(received, size);
      const last = received.toString("latin1", Math.max(0, size - ending), size);
      return last.length === ending && last.startsWith(this.mark) ? last.at(-1) : undefined;
    });
    return sign === "+" ? received.subarray(0, size - ending) : undefined;
  }
}
