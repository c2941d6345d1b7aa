/** Shows the progress of a run, in the resource's own row of Pulumi's display. */
import type { Progress } from "../../engine/progress";
import type { Phase } from "../../engine/step";
import type { LockOptions } from "../../journal/lock";

/** The resource that asks for an operation. */
export interface Caller extends Progress, LockOptions {
  /** Its URN, and its earlier one if it was renamed. Empty outside Pulumi. */
  readonly urns?: readonly string[];
}

export interface Line {
  readonly text: string;
  readonly urn?: string;
  /** Shown until the next line comes, and not at the end. */
  readonly passing?: boolean;
}

let sink = ({ text }: Line): void => void process.stderr.write(`${text}\n`);

/** Called by the provider process. A run outside Pulumi (a test, the bench) prints to stderr. */
export function setProgressSink(next: (line: Line) => void): void {
  sink = next;
}

export function callerOf(urn: string | undefined, earlier?: string): Caller {
  const urns = [urn, earlier].filter((one) => one !== undefined);
  return {
    urns: [...new Set(urns)],
    say: (text) => sink({ text, urn }),
    show: (text) => sink({ text, urn, passing: true }),
    begin: (phase) => sink({ text: `${timeOfDay()}  ${PHASES[phase]}`, urn }),
  };
}

export const PHASES: Readonly<Record<Phase, string>> = {
  install: "install the servers",
  prepare: "prepare, while everything works",
  compact: "compact the data into one snapshot, while everything works",
  replicate: "follow the old ensemble, while everything works",
  fence: "WRITES PAUSED",
  copy: "copy what was written since",
  cutover: "switch to the ensemble that followed",
  start: "start the servers and verify the data",
  repoint: "repoint the consumer",
  release: "let the writers go on",
  "clean up": "clean up",
};

/** `01:10:22`, as the operator's own clock shows it. */
export function timeOfDay(at = new Date()): string {
  return at.toTimeString().slice(0, 8);
}
