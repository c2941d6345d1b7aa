/**
 * Implements {@link Host.readRange} with a coprocess, a program that keeps running on the host. A live move reads a
 * server's growing transaction log several times a second, perhaps for weeks, and should not start a program each time.
 *
 * A request is the line `START LENGTH PATH`. The response is the bytes, a random mark, and a sign: `+` if the file exists, or
 * else `-`. See `scripts/read-range.sh`.
 */
import { join } from "node:path";
import type { ByteRange } from "../contract";
import { createOutputMark } from "../output";
import { readShellText } from "../script";
import { Coprocess } from "./coprocess";
import type { ExecContext } from "./exec-context";

export class RangeReader extends Coprocess {
  constructor(
    host: ExecContext,
    private readonly mark = createOutputMark(),
  ) {
    super(host, readShellText(join(__dirname, "scripts/read-range.sh")), mark);
  }

  async read(path: string, { start, length }: ByteRange): Promise<Buffer | undefined> {
    if (path.includes("\n")) throw new TypeError(`not a path of one line: ${JSON.stringify(path)}`);
    const trailerLength = this.mark.length + 1;
    const received = Buffer.allocUnsafe(length + trailerLength);
    let receivedLength = 0;
    const parseSign = (chunk: Buffer) => {
      receivedLength += chunk.copy(received, receivedLength);
      if (receivedLength < trailerLength) return undefined;
      const trailer = received.toString("latin1", receivedLength - trailerLength, receivedLength);
      return trailer.startsWith(this.mark) ? trailer.at(-1) : undefined;
    };
    const sign = await this.sendRequest(Buffer.from(`${start} ${length} ${path}\n`), parseSign);
    return sign === "+" ? received.subarray(0, receivedLength - trailerLength) : undefined;
  }
}
