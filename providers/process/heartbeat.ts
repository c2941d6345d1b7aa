/**
 * Takes the place of the status line where Pulumi prints line after line, as into a pipe or with `--diff`. Whenever this process has
 * logged nothing for a while, it logs what the resource is doing.
 */
import { formatHeartbeat, MAX_QUIET_MS } from "../../core/engine/activity";
import { getProcessState } from "../../core/migration/session/process-state";
import { addPausedPrefix, type ProgressLine } from "../../core/migration/session/progress";

const TICK_MS = 500;

export class Heartbeat {
  /** The activity of each resource whose method is running. The one that has reported last comes last. */
  private readonly activities = new Map<string | undefined, string>();
  private readonly startedAt = performance.now();
  /** Pulumi and the program have taken seconds to start, so the first line is due at once. */
  private lastOutputAt = -Infinity;
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly write: (line: ProgressLine) => void) {}

  async showDuring<T>(urn: string | undefined, activity: string, work: () => Promise<T>): Promise<T> {
    this.activities.set(urn, activity);
    // The timer outlasts the method, because many short methods in a row are a silence too.
    this.timer ??= setInterval(() => this.beatIfQuiet(), TICK_MS).unref();
    try {
      return await work();
    } finally {
      this.activities.delete(urn);
    }
  }

  update(urn: string | undefined, { activity }: { readonly activity: string }): void {
    if (this.activities.delete(urn)) this.activities.set(urn, activity);
  }

  noteOutput(): void {
    this.lastOutputAt = performance.now();
  }

  private beatIfQuiet(): void {
    const now = performance.now();
    const activity = [...this.activities.values()].at(-1);
    if (activity === undefined || now - this.lastOutputAt < MAX_QUIET_MS) return;
    this.noteOutput();
    const text = formatHeartbeat(activity, now - this.startedAt);
    // Without a URN, the line goes to the stack's row. A resource's row would be listed from then on, even if it has no change.
    this.write({
      text: getProcessState().isAnyConsumerWaiting ? addPausedPrefix(text) : text,
      isTransient: true,
    });
  }
}
