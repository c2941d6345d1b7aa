/** Shows the progress of a run, in the resource's own row of Pulumi's display. */
import { compareHostNames } from "../../arguments/hosts";
import { getOppositeSide } from "../../engine/advice";
import { formatTruncatedList } from "../../engine/errors";
import type { PhaseEvent, Progress, StepEvent } from "../../engine/progress";
import { LOCAL_HOST } from "../../engine/step";
import { clientPauseSchema } from "../../engine/timeline";
import type { LockOptions } from "../../journal/lock";

/** The resource that requests an operation. */
export interface Caller extends Progress, LockOptions {
  /** The resource's URN, plus its previous URN if it was renamed. Empty outside Pulumi. */
  readonly urns?: readonly string[];
  /** See `owner.ts`. Unknown in `check`, which Pulumi gives no outputs. */
  readonly instance?: string;
  /** Stops a move that has not begun its cutover. An automatic rollback has none, because writers wait for it. */
  readonly cancelled?: AbortSignal;
}

export interface ProgressLine {
  readonly text: string;
  readonly urn?: string;
  /** Whether the line is transient: replaced by the next line, and omitted from the final output. */
  readonly passing?: boolean;
  /** Whether the resource has paused writes from now on. Absent if the line does not change that. */
  readonly isPaused?: boolean;
}

let sink = ({ text }: ProgressLine): void => void process.stderr.write(`${text}\n`);
let sinkOptions: SinkOptions = {};

interface SinkOptions extends Pick<Progress, "statusIntervalMs"> {
  /** Receives what a resource is doing now, for the terminal's last line. */
  readonly onActivity?: (urn: string | undefined, activity: string) => void;
}

/** Called by the provider process. A run outside Pulumi (a test, the bench) prints to stderr. */
export function setProgressSink(next: (line: ProgressLine) => void, options: SinkOptions = {}): void {
  sink = next;
  sinkOptions = options;
}

export function createCaller(urn: string | undefined, earlier?: string): Caller {
  const urns = [urn, earlier].filter((candidate) => candidate !== undefined);
  let isPaused = false;
  return {
    urns: [...new Set(urns)],
    statusIntervalMs: sinkOptions.statusIntervalMs,
    log: (text) => sink({ text, urn }),
    show(text) {
      sink({ text: markPause(text, isPaused), urn, passing: true });
      sinkOptions.onActivity?.(urn, text);
    },
    announce: (activity) => sinkOptions.onActivity?.(urn, activity),
    begin(event) {
      isPaused = event.blocksWrites === true;
      sink({ text: markPause(`${formatTimeOfDay()}  ${formatPhase(event)}`, isPaused), urn, isPaused });
    },
    step(event) {
      const text = formatForwardedResume(event);
      if (text === undefined) return;
      isPaused = false;
      sink({ text, urn, isPaused });
    },
  };
}

/** The mark goes first, because Pulumi cuts a resource's row off at the width of the terminal. */
export function markPause(line: string, isPaused: boolean): string {
  return isPaused ? `WRITES PAUSED  ${line}` : line;
}

/** Formats as `01:10:22  WRITES RESUMED: clickhouse`. The length of the pause is stated once, when the run has ended. */
export function formatWritesResumed(writers: string, time: Date): string {
  return `${formatTimeOfDay(time)}  WRITES RESUMED: ${writers}`;
}

/** With forwarding, the commit ends ZooKeeper's pause. Consumers that were fenced announce their own, once they are repointed. */
function formatForwardedResume({ plan, result }: StepEvent): string | undefined {
  const pause = clientPauseSchema.safeParse(result?.["clientPause"]).data;
  if (!pause || pause.isUnconfirmed || !plan.route?.forwards) return undefined;
  return formatWritesResumed("ZooKeeper", new Date(pause.to));
}

const MAX_LISTED_HOSTS = 8;

/** Formats as `source → target  repoint the consumer: ck1, ck2`. Only moves and repointings have a direction. */
export function formatPhase({ phase, operation, hosts, blocksWrites }: PhaseEvent): string {
  const direction = "to" in operation ? `${getOppositeSide(operation.to)} → ${operation.to}  ` : "";
  const remote = hosts.filter((host) => host !== LOCAL_HOST);
  const names = formatTruncatedList([...new Set(remote)].sort(compareHostNames), MAX_LISTED_HOSTS);
  const description = phase === "fence" && !blocksWrites ? FENCE_WITHOUT_PAUSE : PHASE_DESCRIPTIONS[phase];
  return `${direction}${description}${names && `: ${names}`}`;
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

/** Formats as `01:10:22`, in the operator's time zone. */
export function formatTimeOfDay(date = new Date()): string {
  return date.toTimeString().slice(0, 8);
}
