/** {@link Host.readRange}. The relay reads a growing log several times a second, perhaps for weeks. */
import type { Range } from "../contract";
import { newMark } from "../output";
import type { Starter } from "./program";
import { Resident } from "./resident";

export class RangeReader extends Resident {
  constructor(
    host: Starter,
    private readonly mark = newMark(),
  ) {
    super(host, READ, mark);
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

/** Reads a mark, then requests. Each answer is the bytes, the mark, and `+`. Or `-`, if there is no such file. */
const READ = `
read -r mark || exit 1
while read -r start length file; do
  if dd if="$file" bs=256K iflag=skip_bytes,count_bytes,fullblock skip="$start" count="$length" status=none; then sign=+
  elif [ -e "$file" ]; then exit 1
  else sign=-
  fi
  printf %s "$mark$sign"
done`;
