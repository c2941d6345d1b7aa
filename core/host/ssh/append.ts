/** {@link Host.append}. A move appends to its journal dozens of times, often while writes are paused. */
import type { Starter } from "./program";
import { Resident } from "./resident";

/** Appends to one file on one host. */
export class Appender extends Resident {
  constructor(host: Starter, path: string) {
    super(host, APPEND, path);
  }

  /** Resolves when the host has synced all bytes. After a failure it is not known how much was written. */
  async append(content: string): Promise<void> {
    const bytes = Buffer.from(content);
    let said = "";
    await this.ask(bytes, (chunk) => {
      said += chunk.toString();
      const counts = said.matchAll(/^(\d+) bytes? .*copied/gm);
      return [...counts].reduce((sum, [, count]) => sum + Number(count), 0) >= bytes.length || undefined;
    });
  }
}

/**
 * Reads the path of a file from standard input and creates its folder. Then appends everything that follows, syncs it,
 * and prints how many bytes dd has written. Ends when its input ends.
 */
const APPEND = `
IFS= read -r file || exit 1
folder=\${file%/*}
[ -d "$folder" ] || { mkdir -p -m 0700 "$folder" && sync "\${folder%/*}"; } || exit 1
export LC_ALL=C
while said=$(dd bs=64k count=1 conv=fsync 2>&1 >> "$file"); do
  case $said in 0+0*) exit ;; esac
  echo "$said"
done
echo "$said" >&2
exit 1`;
