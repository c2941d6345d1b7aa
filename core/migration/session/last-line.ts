/**
 * Formats the last lines of every run, which say whether writes are paused and which command to run next. A failed run asks
 * the servers (`observe-writes.ts`), and the journal adds the consumers that are paused. A process that is told to exit has
 * no time to ask, so it caches what it has read from and written to each journal.
 */
import { userCommand } from "../../consumers/steps/command";
import { formatActivateCommand, getOppositeSide } from "../../engine/advice";
import { reconstructRuns, type Entry, type JournalStore } from "../../engine/journal";
import { formatOperation, type ActiveSide, type Move } from "../../engine/operation";
import { listSteps } from "../../engine/step";
import { isConsumerForwarded } from "../../engine/timeline";
import { commit } from "../../zookeeper/steps/cutover/commit";
import { arm } from "../../zookeeper/steps/fence/arm";
import {
  hasArmed,
  hasFenced,
  listFencedConsumers,
  readHistory,
  type History,
  type OperationRun,
} from "../state/history";
import {
  getProcessState,
  type KnownJournal,
  type ObservedWrites,
  type RequestedState,
} from "./process-state";

/** Wraps a journal store so that its entries are cached for {@link formatStatus}. */
export function trackJournal(
  store: JournalStore,
  { migration, ...requested }: RequestedState & { readonly migration: string },
): JournalStore {
  const { journals } = getProcessState();
  // What an earlier session has seen stays valid if this one cannot read the journal.
  const known: KnownJournal = { entries: [], ...journals.get(migration), ...requested, observed: undefined };
  journals.set(migration, known);
  return {
    async read() {
      updateKnownEntries(known, await store.read());
      return known.entries;
    },
    // Cache the entries first: if the process is interrupted during the write, they may already be on the hosts.
    async append(entries, options) {
      known.entries = [...known.entries, ...entries];
      await store.append(entries, options);
    },
  };
}

/** Replaces the cached entries with those that were just read, and notices those of other processes. */
export function updateKnownEntries(known: KnownJournal, entries: readonly Entry[]): void {
  if (known.entries.length > 0 && entries.at(-1) !== known.entries.at(-1)) {
    const identify = ({ at, event }: Entry) => `${at} ${event}`;
    const own = new Set(known.entries.map(identify));
    const foreign = entries.filter((entry) => !own.has(identify(entry)));
    known.isOvertaken ||= foreign.length > 0;
    known.hasForeignPlan ||= foreign.some((entry) => entry.event === "begin" && "to" in entry.plan.operation);
  }
  known.entries = entries;
}

/**
 * Formats the write status of all migrations that this process has worked on, or returns undefined if there are none.
 */
export function formatStatus(): string | undefined {
  const statuses = [...getProcessState().journals.values()].map(({ entries, observed, ...requested }) =>
    formatWriteStatus(readHistory(reconstructRuns(entries)), requested, observed),
  );
  const paused = statuses.filter((status) => status !== WRITES_NOT_PAUSED);
  return statuses.length === 0 ? undefined : paused.join("\n") || WRITES_NOT_PAUSED;
}

export const WRITES_NOT_PAUSED = "Writes are not paused.";

interface WritePause {
  readonly headline: string;
  /** The side on which finishing the interrupted work resumes the writes. */
  readonly to: ActiveSide;
  /** Set for an interrupted cutover, whose outcome only the hosts know. */
  readonly isUncertain?: true;
  /** Set if no consumer is paused, so that the servers alone decide. */
  readonly isOfServers?: true;
}

/** @param observed what the servers have answered, which overrules what the journal suggests about them */
export function formatWriteStatus(
  history: History,
  requested: RequestedState,
  observed?: ObservedWrites,
): string {
  const pause = findWritePauseInJournal(history, requested.consumers, requested.abandonedConsumers);
  if (!observed) return pause ? formatWritesPausedMessage(pause, requested) : WRITES_NOT_PAUSED;
  if (observed.state !== "serving") {
    const headline = formatOutage(observed);
    return pause ? formatWritesPausedMessage({ ...pause, headline }, requested) : `${headline}.`;
  }
  if (pause && !pause.isOfServers) return formatWritesPausedMessage(pause, requested);
  const doubts = requested.consumers
    .flatMap((name) => history.findLastRepointing(name) ?? [])
    .filter(({ outcome }) => outcome === undefined)
    .map(({ plan }) => `${plan.operation.consumer} may be down, because its repointing has not finished`);
  if (observed.silent) doubts.push(`clients get no answer at ${observed.silent.join(", ")}`);
  return doubts.length > 0
    ? `The ${observed.side} accepts writes, but ${doubts.join(", and ")}.`
    : WRITES_NOT_PAUSED;
}

function formatOutage({ side, state, silent }: ObservedWrites): string {
  if (silent)
    return `WRITES ARE PAUSED for the clients of ${silent.join(", ")}: the ${side} serves only at its own addresses`;
  if (state === "paused") return `WRITES ARE PAUSED: the ${side} does not accept writes from clients`;
  return `WRITES MAY BE PAUSED: the ${side} was not seen to accept writes, and too few of its hosts could be asked`;
}

/** @param declared the known consumers. The journal adds those that it has fenced, which Pulumi's state may lack */
export function findWritePauseInJournal(
  history: History,
  declared: readonly string[],
  abandoned?: readonly string[],
): WritePause | undefined {
  const consumers = [...new Set([...declared, ...listFencedConsumers(history, abandoned)])];
  const { pendingMove, active } = history;
  const pause =
    pendingMove && hasFenced(pendingMove) ? describeUnfinishedPause(pendingMove, consumers) : undefined;
  const behind = consumers.filter((name) => history.awaitsRepointing(name) && !history.isReleased(name));
  if (behind.length === 0 || (pause && !pause.isOfServers)) return pause;
  const state = `the data is on the ${active}, and ${behind.join(", ")} is not repointed to it yet`;
  const headline = restartsByItself(history.findLastMoveTo(active), behind)
    ? `WRITES MAY BE PAUSED: ${state}. ${AUTO_RESTART_NOTE}`
    : `WRITES ARE PAUSED: ${state}`;
  return { headline, to: active };
}

const AUTO_RESTART_NOTE = "If the move has left a server stopped, its host restarts it within seconds";

/** Whether each consumer's host restarts its fenced server when this program is silent, and no writer was paused. */
function restartsByItself(move: OperationRun<Move> | undefined, consumers: readonly string[]): boolean {
  const fence = listSteps({ stages: move?.plan.stages.filter(({ phase }) => phase === "fence") ?? [] });
  return consumers.every((name) => {
    const own = fence.filter(({ params }) => params["consumer"] === name);
    return own.some((step) => step.restartsByItself) && !own.some(({ kind }) => kind === userCommand.kind);
  });
}

/** @returns undefined if the unfinished move keeps no client from writing */
function describeUnfinishedPause(
  move: OperationRun<Move>,
  consumers: readonly string[],
): WritePause | undefined {
  const { to } = move.plan.operation;
  const cause = `because the ${formatOperation(move.plan.operation)} is half done`;
  const fenced = consumers.filter((name) => !isConsumerForwarded(move, name));
  if (fenced.length > 0 && restartsByItself(move, fenced))
    return { headline: `WRITES MAY BE PAUSED for ${fenced.join(", ")}, ${cause}. ${AUTO_RESTART_NOTE}`, to };
  if (fenced.length > 0)
    return { headline: `WRITES ARE PAUSED: ${fenced.join(", ")} cannot write, ${cause}`, to };
  const isCommitting = move.begunSteps.some(({ kind }) => kind === commit.kind);
  if (commit.findResult(move) || (arm.isIn(move.plan) && !hasArmed(move))) return undefined;
  if (isCommitting || !arm.isIn(move.plan))
    return {
      headline: `WRITES ARE PAUSED: everything that uses ZooKeeper cannot write, ${cause}`,
      to,
      isOfServers: true,
    };
  const headline =
    `WRITES MAY BE PAUSED, ${cause}. Frozen servers thaw by themselves, unless the cutover was about to commit: ` +
    "pulumi-zookeeper recover resumes writes in either case";
  return { headline, to, isUncertain: true, isOfServers: true };
}

function formatWritesPausedMessage(
  { headline, to }: WritePause,
  { active, hasForeignPlan }: RequestedState & Pick<KnownJournal, "hasForeignPlan">,
): string {
  // One of the two commands would reverse what the other run has begun.
  if (hasForeignPlan) return `${headline}.`;
  const other = getOppositeSide(to);
  const formatCommand = (side: ActiveSide) =>
    side === active ? "run the same command again." : formatActivateCommand(side);
  return `${headline}.\n  Continue to ${to}: ${formatCommand(to)}\n  Or return to ${other}: ${formatCommand(other)}`;
}
