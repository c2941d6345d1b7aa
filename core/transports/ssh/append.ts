/**
 * {@link Host.append}: appends to a file on the host, with a program that keeps running between the appends.
 *
 * A move appends to its journal dozens of times, often while writes are paused. A new program each time would cost one
 * more round trip, and three times the work on the host.
 */
import { Deadline } from "../deadline";
import { start, type Program, type Starter } from "./program";

/**
 * If our network is cut, the program on the host does not notice. So it ends by itself after this time, and we start a
 * new one before then.
 */
const LIFE_SECONDS = 60;
const ANSWER_MS = 15_000;
const USED_FOR_MS = LIFE_SECONDS * 1000 - 2 * ANSWER_MS;

/** Appends to one file on one host. */
export class Appender {
  private program: Promise<Program> | undefined;
  private last: Promise<unknown> = Promise.resolve();
  private startedAt = 0;

  constructor(
    private readonly host: Starter,
    private readonly path: string,
  ) {}

  /** Appends are written one after the other. After a failure it is not known how much was written. */
  append(content: string): Promise<void> {
    const mine = this.last.then(() => this.write(Buffer.from(content)));
    this.last = mine.catch(() => undefined);
    return mine;
  }

  async end(): Promise<void> {
    const program = await this.program?.catch(() => undefined);
    this.program = undefined;
    await program?.finish().catch(() => undefined);
  }

  private async write(bytes: Buffer): Promise<void> {
    if (performance.now() - this.startedAt > USED_FOR_MS) await this.end();
    try {
      await send(await (this.program ??= this.start()), bytes);
    } catch (error) {
      this.program = undefined;
      throw error;
    }
  }

  private async start(): Promise<Program> {
    this.startedAt = performance.now();
    const argv = ["sh", "-c", `exec timeout ${LIFE_SECONDS} sh -c "$1"`, "sh", APPEND];
    const { program } = await start(this.host, argv, () => new Deadline(ANSWER_MS));
    // The path is not an argument, because a stop command such as `pkill -f zookeeper` would then kill the program.
    program.channel.write(`${this.path}\n`);
    return program;
  }
}

/** Resolves when the host has confirmed that all bytes are synced. Otherwise stops the program and throws. */
async function send(program: Program, bytes: Buffer): Promise<void> {
  let said = "";
  const synced = new Promise<void>((resolve) => {
    program.read((chunk) => {
      said += chunk.toString();
      const counts = said.matchAll(/^(\d+) bytes? .*copied/gm);
      if ([...counts].reduce((sum, [, count]) => sum + Number(count), 0) >= bytes.length) resolve();
    });
  });
  const early = program.ended.then((code) => {
    throw program.failure(code);
  });
  early.catch(() => undefined);
  program.channel.write(bytes);
  const deadline = new Deadline(ANSWER_MS);
  try {
    await deadline.race(Promise.race([synced, early]), () => program.late(deadline));
  } catch (error) {
    program.abandon();
    throw error;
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
