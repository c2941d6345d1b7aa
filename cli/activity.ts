/**
 * Shows what a `pulumi-zookeeper` command is doing whenever it has printed nothing for a while, so that it does not
 * seem to hang.
 */
import {
  describeActivity,
  formatHeartbeat,
  MAX_QUIET_MS,
  setProgressListener,
} from "../core/engine/activity";
import { toPrintableLine } from "../core/engine/printable";
import { formatStatusLine } from "../providers/process/status-line";

const TICK_MS = 500;
const DEFAULT_COLUMNS = 80;
const ERASE_REST_OF_LINE = "\x1b[K";

type Stream = Pick<NodeJS.WriteStream, "write" | "isTTY" | "columns">;

let activity = "checking the stack and the hosts";
let isIdle = false;

/** @param options.isIdle whether the command merely stays alive, which a terminal shows, but which would flood a log */
export function setActivity(current: string, options = { isIdle: false }): void {
  activity = current;
  isIdle = options.isIdle;
}

/**
 * Shows the activity on standard error, until the process ends. A terminal gets one line that is redrawn, and erased before
 * any other output.
 * @param options.isLogged whether a pipe or a file gets lines too
 */
export function showActivity(
  { stdout, stderr }: { readonly stdout: Stream; readonly stderr: Stream },
  { isLogged }: { readonly isLogged: boolean },
): void {
  if (!stderr.isTTY && !isLogged) return;
  const display = new ActivityDisplay(stderr);
  display.watch(stdout);
  display.watch(stderr);
  process.once("exit", () => display.erase());
  setInterval(() => display.showIfQuiet(), TICK_MS).unref();
  setProgressListener(() => display.showIfQuiet());
}

class ActivityDisplay {
  private readonly startedAt = performance.now();
  private lastOutputAt = this.startedAt;
  private isDrawn = false;
  /** Whether the last output was an unfinished line, which is a question that waits for its answer. */
  private isAsking = false;
  /** Writes to standard error without counting as output. */
  private readonly draw: (text: string) => void;

  constructor(private readonly stderr: Stream) {
    this.draw = stderr.write.bind(stderr);
  }

  /** Replaces the stream's `write`, to notice all output and to erase the line before it. */
  watch(stream: Stream): void {
    const write = stream.write.bind(stream) as (...args: unknown[]) => boolean;
    stream.write = (...args: unknown[]) => {
      this.erase();
      this.lastOutputAt = performance.now();
      this.isAsking = !String(args[0]).endsWith("\n");
      return write(...args);
    };
  }

  showIfQuiet(): void {
    const { stderr } = this;
    const now = performance.now();
    if (isIdle && !stderr.isTTY) this.lastOutputAt = now;
    const minQuietMs = stderr.isTTY ? TICK_MS : MAX_QUIET_MS;
    if (this.isAsking || now - this.lastOutputAt < minQuietMs) return;
    if (!stderr.isTTY) {
      stderr.write(`${toPrintableLine(formatHeartbeat(activity, now - this.startedAt))}\n`);
      return;
    }
    const state = { seconds: (now - this.startedAt) / 1000, activity: describeActivity(activity) };
    this.draw(`\r${formatStatusLine(state, stderr.columns || DEFAULT_COLUMNS)}${ERASE_REST_OF_LINE}`);
    this.isDrawn = true;
  }

  erase(): void {
    if (this.isDrawn) this.draw(`\r${ERASE_REST_OF_LINE}`);
    this.isDrawn = false;
  }
}
