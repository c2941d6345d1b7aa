/**
 * Connects an operation to the place where its progress is shown. `event-lines.ts` words the lines.
 *
 * - Under Pulumi, each resource gets a {@link Caller} from {@link createCaller}. All callers send their lines to one *sink* for
 *   the whole process, which shows each line in its resource's row of Pulumi's display.
 * - The CLI and `progress.log` use {@link createTimedProgress}, which appends every line, with its time.
 */
import { indentFurtherLines, toPrintable } from "../../engine/printable";
import type { Progress } from "../../engine/progress";
import type { LockOptions } from "../../journal/lock";
import { formatEventsAsLines, type EventLine, type LineProgress } from "./event-lines";

/** Whoever requests an operation: who that is, where its progress goes, and with which rank it takes the lock. */
export interface Caller extends Progress, LockOptions {
  /** The resource's URN, plus its previous URN if it was renamed. Empty outside Pulumi. */
  readonly urns?: readonly string[];
  /** Tells resources with the same URN apart (`owner.ts`). Unknown in `check`, which Pulumi gives no outputs. */
  readonly instance?: string;
  /** Stops a move that has not begun its cutover. An automatic rollback has none, because writers wait for it. */
  readonly cancelled?: AbortSignal;
}

/** A line as the sink gets it. The time and the prefix `WRITES PAUSED` are already part of its text. */
export interface ProgressLine extends Omit<EventLine, "at" | "showsPausedPrefix"> {
  /** The resource in whose row the line belongs. */
  readonly urn?: string;
}

interface SinkOptions extends Pick<Progress, "statusIntervalMs"> {
  /** Receives what a resource is doing now, for the terminal's last line. */
  readonly onActivity?: (urn: string | undefined, activity: string) => void;
}

let sink = ({ text }: ProgressLine): void => void process.stderr.write(`${toPrintable(text)}\n`);
let sinkOptions: SinkOptions = {};

/** Called by the provider process. A run outside Pulumi (a test, the bench) prints to stderr. */
export function setProgressSink(next: (line: ProgressLine) => void, options: SinkOptions = {}): void {
  sink = next;
  sinkOptions = options;
}

/** @param previousUrn the resource's URN before it was renamed */
export function createCaller(urn: string | undefined, previousUrn?: string): Caller {
  const urns = [urn, previousUrn].filter((candidate) => candidate !== undefined);
  return {
    ...formatEventsAsLines((line) => sendToSink(urn, line)),
    urns: [...new Set(urns)],
    statusIntervalMs: sinkOptions.statusIntervalMs,
    announce: (activity) => sinkOptions.onActivity?.(urn, activity),
  };
}

function sendToSink(
  urn: string | undefined,
  { text, at, showsPausedPrefix, ...otherFields }: EventLine,
): void {
  const timedText = at ? `${formatTimeOfDay(at)}  ${text}` : text;
  // The prefix goes before the time, because Pulumi cuts a resource's row off at the width of the terminal.
  sink({ ...otherFields, urn, text: showsPausedPrefix ? addPausedPrefix(timedText) : timedText });
  if (otherFields.isTransient) sinkOptions.onActivity?.(urn, text);
}

/** For output that scrolls, such as a file: every event stays, and only its first line begins with a time. */
export function createTimedProgress(write: (line: string) => void): LineProgress {
  return formatEventsAsLines(({ text, at, showsPausedPrefix }) => {
    const prefixedText = showsPausedPrefix ? addPausedPrefix(text) : text;
    write(`${formatTimeOfDay(at)}  ${indentFurtherLines(toPrintable(prefixedText))}`);
  });
}

export function addPausedPrefix(text: string): string {
  return `WRITES PAUSED  ${text}`;
}

/** Formats as `01:10:22`, in the operator's time zone. */
export function formatTimeOfDay(date = new Date()): string {
  return date.toTimeString().slice(0, 8);
}
