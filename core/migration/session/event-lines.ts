/**
 * Puts the events of a run into lines, such as `source → target  cut over: zk1, zk2` or `WRITES RESUMED: ZooKeeper`. Every
 * display (`progress.ts`) gets its lines from here, so that none can lack a line that another has.
 */
import { compareHostNames } from "../../arguments/hosts";
import { formatTruncatedList, MAX_LISTED_HOSTS } from "../../engine/errors";
import { getOppositeSide } from "../../engine/operation";
import type { PhaseEvent, Progress, WritesEvent } from "../../engine/progress";
import { LOCAL_HOST } from "../../engine/step";
import { PauseTracker } from "./pause-tracker";

export interface EventLine {
  readonly text: string;
  /** Only for the summary that ends an operation: the text to show instead if another resource of the command fails. */
  readonly textAfterFailure?: string;
  /** Set for an event whose time every display shows. */
  readonly at?: Date;
  /** Whether the next line replaces this one, so that it is omitted from the final output. @default false */
  readonly isTransient?: boolean;
  /** Whether the display puts `WRITES PAUSED` before the text, because writers wait for this work. @default false */
  readonly showsPausedPrefix?: boolean;
  /** Switches the pause indicator in the terminal's last line on or off. @default the indicator stays as it is */
  readonly isPausedFromNowOn?: boolean;
}

export type LineProgress = Required<Pick<Progress, "log" | "show" | "conclude" | "begin" | "writes">>;

/** Returns the handlers for the events of one run, each of which passes its line to `write`. */
export function formatEventsAsLines(write: (line: EventLine) => void): LineProgress {
  const pause = new PauseTracker();

  function writePhase(event: PhaseEvent): void {
    pause.beginPhase(event);
    const { isPaused } = pause;
    write({
      text: formatPhase(event),
      at: new Date(),
      showsPausedPrefix: isPaused,
      isPausedFromNowOn: isPaused,
    });
  }

  function writePauseChange({ state, subject, at }: WritesEvent): void {
    if (state === "paused") {
      pause.beginStepPause();
      write({ text: `WRITES PAUSED: ${subject}`, at, isPausedFromNowOn: true });
      return;
    }
    // The other states are `resumed` and `verified`. Every operation ends with `verified`, which gets a line only if no
    // step has reported the end of the pause.
    const needsLine = state === "resumed" || pause.owesResumeLine;
    if (!needsLine) return;
    pause.endPause();
    write({ text: `WRITES RESUMED: ${subject}`, at, isPausedFromNowOn: pause.isPaused });
  }

  return {
    log: (text) => write({ text }),
    show: (text) => write({ text, isTransient: true, showsPausedPrefix: pause.isPaused }),
    conclude: (verdict) => write(verdict),
    begin: writePhase,
    writes: writePauseChange,
  };
}

/** Formats as `source → target  repoint the consumer: ck1, ck2`. Only moves and repointings have a direction. */
export function formatPhase({ phase, operation, hosts, blocksWrites }: PhaseEvent): string {
  const direction = "to" in operation ? `${getOppositeSide(operation.to)} → ${operation.to}  ` : "";
  const remote = hosts.filter((host) => host !== LOCAL_HOST);
  const names = formatTruncatedList([...new Set(remote)].sort(compareHostNames), MAX_LISTED_HOSTS);
  const description = phase === "fence" && !blocksWrites ? FENCE_WITHOUT_PAUSE : PHASE_DESCRIPTIONS[phase];
  return names === "" ? `${direction}${description}` : `${direction}${description}: ${names}`;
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
