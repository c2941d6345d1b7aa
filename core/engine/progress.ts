/** Progress reporting for a run: events for programs and lines for people. */
import type { Operation } from "./operation";
import type { JsonObject, Phase, Plan, Step } from "./step";

/** Emitted when a step succeeds. A failed step throws instead. */
export interface StepEvent {
  readonly step: Step;
  readonly state: "done" | "already done" | "undone";
  /** The plan that the step belongs to. */
  readonly plan: Plan;
  readonly seconds: number;
  /** The step's result, as it is journaled. Its `notice`, if any, is logged. Absent if the step was undone. */
  readonly result?: JsonObject;
}

/** Emitted when a phase of a run begins, or its undo. */
export interface PhaseEvent {
  readonly phase: Phase | "undo";
  readonly operation: Operation;
  /** The host of each step, until the next phase. */
  readonly hosts: readonly string[];
  /** Whether a step of this phase has the role `fence`, and so blocks writes. @default false */
  readonly blocksWrites?: boolean;
}

/** Reports progress to the user. Each line is either a sentence or `host  action  1.2 s`. */
export interface Progress {
  /** Logs a permanent line, which is shown again at the end of the run. */
  log(line: string): void;
  /** Shows a transient status line that the next line replaces. Defaults to `log`. */
  show?(line: string): void;
  /** How often to show that a step is still running. @default never */
  readonly statusIntervalMs?: number;
  begin?(event: PhaseEvent): void;
  /** Called after the step's line is shown, and before its "done" entry is journaled. */
  step?(event: StepEvent): void;
}

export function showProgress(progress: Progress, line: string): void {
  (progress.show ?? progress.log)(line);
}

/** For a person who is watching. */
export const STATUS_INTERVAL_MS = 10_000;

/**
 * Shows `host  action  running for 20 s` at intervals, because servers load and sync millions of znodes in silence.
 * @returns a function that ends this
 */
export function showWhileRunning(progress: Progress, { host, description }: Step): () => void {
  if (progress.statusIntervalMs === undefined) return () => undefined;
  const startedAt = performance.now();
  const showStatus = () => {
    const seconds = Math.round((performance.now() - startedAt) / 1000);
    showProgress(progress, `${host}  ${description}  running for ${seconds} s`);
  };
  const timer = setInterval(showStatus, progress.statusIntervalMs).unref();
  return () => clearInterval(timer);
}

export function emitStepEvent(progress: Progress, event: StepEvent): void {
  const { step, state, seconds } = event;
  // A check that passes at its first observation has not been skipped.
  const unchanged = step.role === "check" || step.role === "verify" ? "ok" : state;
  const duration = state === "already done" ? unchanged : `${seconds.toFixed(1)} s`;
  showProgress(progress, `${step.host}  ${state === "undone" ? step.undo : step.description}  ${duration}`);
  const notice = event.result?.["notice"];
  if (typeof notice === "string") progress.log(notice);
  progress.step?.(event);
}

const PROGRESS_INTERVAL_MS = 1_000;

/**
 * Passes the bytes through and logs progress once a second: `snapshot.1a: 120 of 480 MB, 40 MB/s, about 9 s left`.
 * @param total the expected number of bytes, if known
 */
export async function* reportThroughput(
  bytes: AsyncIterable<Buffer>,
  { name, total }: { readonly name: string; readonly total?: number },
  log: (line: string) => void,
): AsyncGenerator<Buffer, void, void> {
  const startedAt = performance.now();
  let [done, loggedAt] = [0, startedAt];
  for await (const chunk of bytes) {
    yield chunk;
    done += chunk.length;
    const now = performance.now();
    if (now < loggedAt + PROGRESS_INTERVAL_MS) continue;
    loggedAt = now;
    const rate = (1000 * done) / (now - startedAt);
    const [of, left] =
      total !== undefined && total >= done
        ? [` of ${formatMegabytes(total)}`, `, about ${Math.ceil((total - done) / rate)} s left`]
        : ["", ""];
    log(`${name}: ${formatMegabytes(done)}${of} MB, ${formatMegabytes(rate)} MB/s${left}`);
  }
}

export function formatMegabytes(bytes: number): string {
  return (bytes / 1e6).toFixed(bytes < 1e7 ? 1 : 0);
}
