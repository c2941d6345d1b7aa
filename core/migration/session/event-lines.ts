/**
 * Puts the events of a run into lines, such as `source → target  cut over: zk1, zk2` or `WRITES RESUMED: ZooKeeper`. Every
 * display (`progress.ts`) gets its lines from here, so that none can lack a line that another has.
 *
 * The lines also show whether writers are waiting. A pause has two sources, which can overlap, and `PauseTracker` follows both:
 * - A whole *phase* blocks writes, for example because it has stopped a consumer. That lasts until the next phase begins.
 * - A *step* reports that writes are `paused`, and later that they have `resumed`, as each attempt at a cutover does.
 *
 * Not every pause has a step that reports its end. So an operation ends with the event `verified`, once it has seen writes work.
 */
import { compareHostNames } from "../../arguments/hosts";
import { formatTruncatedList, MAX_LISTED_HOSTS } from "../../engine/errors";
import { getOppositeSide } from "../../engine/operation";
import type { PhaseEvent, Progress, WritesEvent } from "../../engine/progress";
import { LOCAL_HOST } from "../../engine/step";
import { PauseTracker } from "./pause-tracker";
import { getProcessState } from "./process-state";

export interface EventLine {
  readonly text: string;
  /**
   * Only the event `conclude` sets this, for the summary that ends an operation. It is shown instead of `text` if another
   * resource of the command fails.
   */
  readonly textAfterFailure?: string;
  /** Set for an event whose time every display shows. */
  readonly at?: Date;
  /** Whether the next line replaces this one, so that it is omitted from the final output. @default false */
  readonly isTransient?: boolean;
  /** Whether this line gets the prefix `WRITES PAUSED`, because writers wait for the work that it names. @default false */
  readonly showsPausedPrefix?: boolean;
  /**
   * Unlike the prefix, this outlasts the line: it switches the pause indicator at the bottom of the terminal on or off.
   * @default the indicator stays as it is
   */
  readonly isPausedFromNowOn?: boolean;
}

export type LineProgress = Required<Pick<Progress, "log" | "show" | "conclude" | "begin" | "writes">>;

/** Returns the handlers for the events of one run, each of which passes its line to `write`. */
export function formatEventsAsLines(write: (line: EventLine) => void): LineProgress {
  const pause = new PauseTracker();
  // A consumer's pause outlasts the phases of the move, and even its resource. The status line has it from the same source.
  const isAnybodyWaiting = () => pause.isPaused || getProcessState().isAnyConsumerWaiting;

  function writePhase(event: PhaseEvent): void {
    pause.beginPhase(event);
    const { isPaused } = pause;
    write({
      text: formatPhase(event),
      at: new Date(),
      showsPausedPrefix: isAnybodyWaiting(),
      isPausedFromNowOn: isPaused,
    });
  }

  function writePauseChange(event: WritesEvent): void {
    if (event.isOwnPause)
      return write({ text: `WRITES ${event.state.toUpperCase()}: ${event.subject}`, at: event.at });
    switch (event.state) {
      case "paused":
        return writePaused(event);
      case "resumed":
        return writeResumed(event);
      case "verified":
        // No line is needed if there never was a pause, or if a step has already reported its end.
        if (pause.owesResumeLine) writeResumed(event);
        return;
    }
  }

  function writePaused({ subject, at }: WritesEvent): void {
    pause.beginStepPause();
    write({ text: `WRITES PAUSED: ${subject}`, at, isPausedFromNowOn: true });
  }

  function writeResumed({ subject, at }: WritesEvent): void {
    pause.endPause();
    // The indicator may stay on. If a cutover is aborted, ZooKeeper resumes, but a consumer that the phase has stopped still waits.
    write({ text: `WRITES RESUMED: ${subject}`, at, isPausedFromNowOn: pause.isPaused });
  }

  return {
    log: (text) => write({ text }),
    show: (text) => write({ text, isTransient: true, showsPausedPrefix: isAnybodyWaiting() }),
    conclude: (verdict) => write(verdict),
    begin: writePhase,
    writes: writePauseChange,
  };
}

/** Formats as `source → target  repoint the consumer: ck1, ck2`. Only moves and repointings have a direction. */
export function formatPhase(event: PhaseEvent): string {
  const { operation, hosts } = event;
  const direction = "to" in operation ? `${getOppositeSide(operation.to)} → ${operation.to}  ` : "";
  const remote = hosts.filter((host) => host !== LOCAL_HOST);
  const names = formatTruncatedList([...new Set(remote)].sort(compareHostNames), MAX_LISTED_HOSTS);
  const description = describePhase(event);
  return names === "" ? `${direction}${description}` : `${direction}${description}: ${names}`;
}

function describePhase({ phase, operation, blocksWrites }: PhaseEvent): string {
  if (phase === "fence" && !blocksWrites) return FENCE_WITHOUT_PAUSE;
  if (phase === "install" && operation.kind === "install" && operation.isChange) return "change the servers";
  return PHASE_DESCRIPTIONS[phase];
}

/** The phase `fence` begins with the last checks, unless a consumer has to be fenced before them. */
const FENCE_WITHOUT_PAUSE = "prepare the cutover (writes continue)";

export const PHASE_DESCRIPTIONS: Readonly<Record<PhaseEvent["phase"], string>> = {
  install: "install the servers",
  prepare: "prepare (writes continue)",
  seed: "copy the data as one snapshot (writes continue)",
  replicate: "replicate transactions (writes continue)",
  fence: "stop the writes",
  copy: "copy the last transactions",
  cutover: "cut over",
  start: "start and verify the servers",
  repoint: "repoint the consumer",
  release: "resume the writers",
  "clean up": "clean up",
  undo: "undo what was done",
};
