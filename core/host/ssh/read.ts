/**
 * Reads files: small ones at once, large ones as a stream of the bytes that they had when the read began.
 *
 * A stream ends without an error only if the program on the host has ended with code 0 and all announced bytes have
 * come. A snapshot that was cut off must not look like a short one.
 */
import { once } from "node:events";
import { Readable } from "node:stream";
import { HostUnreachable, Refusal } from "../../engine/errors";
import type { ReadOptions } from "../contract";
import { Deadline } from "../deadline";
import { frame } from "./frame";
import { start, type Program, type Starter } from "./program";
import { collect } from "./run";
import { SAFE_PATHS, UNSAFE_LINK_EXIT_CODE, unsafeLink } from "../safe-paths";

const MIB = 1024 * 1024;
const LIMIT = 64 * MIB;

/** {@link Host.readFile}. */
export async function readFile(
  host: Starter,
  path: string,
  { stallMs, checkLinks = false }: { readonly stallMs: number; readonly checkLinks?: boolean },
): Promise<Buffer | undefined> {
  // We ask for one byte more than allowed, to notice a file that is too large. LC_ALL is set because we check the
  // message below.
  const reader = checkLinks
    ? ["sh", "-c", READ_CHECKING_LINKS, "read", String(LIMIT + 1), path]
    : ["head", "-c", String(LIMIT + 1), "--", path];
  const argv = ["env", "LC_ALL=C", ...reader];
  const { code, stdout, stderr, failure } = await collect(host, frame(argv, host.turn?.args), {
    timeoutMs: stallMs,
    accept: "any",
    limit: LIMIT + 1,
  });
  if (code === UNSAFE_LINK_EXIT_CODE) throw new Refusal([unsafeLink(host.connection.name, stderr)]);
  if (code === 1 && /: No such file or directory\s*$/.test(stderr)) return undefined;
  if (code !== 0) throw failure(code);
  if (stdout.length <= LIMIT) return stdout;
  const where = `${host.connection.name}:${path}`;
  const fix = "Check the path.";
  throw new Refusal([
    { code: "file-too-large", where, found: "a file above 64 MiB", expected: "a configuration file", fix },
  ]);
}

/** $1 the most bytes to print $2 path. */
const READ_CHECKING_LINKS = `
${SAFE_PATHS}
enter_parent "$2"
exec dd if="./$file_name" bs=256K iflag=nofollow,count_bytes,fullblock count="$1" status=none`;

/**
 * {@link Host.readStream}. Resolves when the host has opened the file, so it rejects for a missing file.
 * @param options.stallMs how long the reader may wait for the next byte
 */
export async function readStream(
  host: Starter,
  path: string,
  { start: from = 0, withoutPadding = false, lastBytes, stallMs }: ReadOptions & { readonly stallMs: number },
): Promise<Readable> {
  const argv = [
    "sh",
    "-c",
    SEND,
    "send",
    path,
    String(from),
    withoutPadding ? "1" : "",
    String(lastBytes ?? ""),
  ];
  const { program, deadline } = await start(host, argv, () => new Deadline(stallMs));
  program.channel.end();
  const announced = new Promise<number>((resolve) => {
    const observe = () => {
      const length = announcement(program.stderr());
      if (length !== undefined) resolve(length);
    };
    program.channel.stderr.on("data", observe);
    observe();
  });
  const stream = new RemoteReadable(program, stallMs, async (received) => {
    const length = await announced;
    return received === length
      ? undefined
      : shortened(host.connection.name, path, `${received} of ${length}`);
  });
  try {
    const failed = once(stream, "error").then(([error]: unknown[]) => Promise.reject(error));
    await deadline.race(Promise.race([announced, failed]), () => program.late(deadline));
    return stream;
  } catch (error) {
    stream.destroy();
    throw error;
  }
}

/**
 * $1 path, $2 offset, $3 whether to leave out the padding, $4 how many bytes to send from the end, or nothing for all.
 * Prints the length on standard error, then sends that many bytes.
 *
 * The padding is the zeros at the end, except for fewer than 64 of them. We find its start by binary search. If a
 * server appends to the log in the meantime, we only send the bytes from before. (If we also sent the zeros, the server
 * might already have overwritten the last ones. They would look like data after the end of the log.) cmp exits with 0
 * for equal, 1 for different, and more for an error. It must be GNU cmp, because of -i and -n.
 */
const SEND = `
set -eu
exec < "$1"
size=$(stat -L -c %s -- /dev/fd/0)
length=$((size - $2))
if [ $length -lt 0 ]; then length=0; fi
data=0
while [ -n "$3" ] && [ $((length - data)) -gt 64 ]; do
  middle=$(((data + length) / 2))
  code=0
  cmp -s -n $((length - middle)) -i $(($2 + middle)):0 -- /dev/fd/0 /dev/zero || code=$?
  case $code in
    0) length=$middle ;;
    1) data=$middle ;;
    *) echo "cmp ended with $code" >&2; exit $code ;;
  esac
done
skip=$2
if [ -n "$4" ] && [ $length -gt "$4" ]; then skip=$(($2 + length - $4)) length=$4; fi
echo "length=$length" >&2
exec dd bs=256K iflag=skip_bytes,count_bytes,fullblock skip="$skip" count="$length" status=none
`;

function announcement(stderr: string): number | undefined {
  const found = /^length=(\d+)\n/m.exec(stderr);
  return found ? Number(found[1]) : undefined;
}

class RemoteReadable extends Readable {
  private received = 0;
  private stalled: NodeJS.Timeout | undefined;

  /** @param check returns the error for a stream that ended after `received` bytes; undefined if it is complete */
  constructor(
    private readonly program: Program,
    private readonly stallMs: number,
    check: (received: number) => Promise<Error | undefined>,
  ) {
    super({ highWaterMark: MIB });
    program.read((chunk) => {
      this.received += chunk.length;
      clearTimeout(this.stalled);
      if (!this.push(chunk)) program.channel.pause();
    });
    program.ended.then(
      async (code) => {
        clearTimeout(this.stalled);
        const error = code === 0 ? await check(this.received) : program.failure(code);
        if (error) this.destroy(error);
        else this.push(null);
      },
      (error: Error) => this.destroy(error),
    );
  }

  override _read(): void {
    clearTimeout(this.stalled);
    this.stalled = setTimeout(
      () => this.destroy(this.program.late(new Deadline(this.stallMs))),
      this.stallMs,
    );
    this.program.channel.resume();
  }

  override _destroy(error: Error | null, callback: (error: Error | null) => void): void {
    clearTimeout(this.stalled);
    if (!this.readableEnded) this.program.abandon();
    callback(error);
  }
}

function shortened(host: string, path: string, received: string): HostUnreachable {
  return new HostUnreachable(host, {
    code: "file-shortened",
    reason: `${path} became shorter while it was read: received ${received} bytes`,
    fix: "A program on the host truncates the file. Run the same command again when that program has ended.",
  });
}
