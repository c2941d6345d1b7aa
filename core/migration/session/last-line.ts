/**
 * Formats the last line of every run, which says whether writes are paused and which command to run next. An
 * interrupted run has no time to query the hosts, so this process caches what it has read from and written to each
 * journal.
 */
import { userCommand } from "../../consumers/steps/command";
import { formatActivateCommand, getOppositeSide } from "../../engine/advice";
import { reconstructRuns, type JournalStore } from "../../engine/journal";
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
import { getProcessState, type KnownJournal, type RequestedState } from "./process-state";

/** Wraps a journal store so that its entries are cached for {@link formatStatus}. */
export function trackJournal(
  store: JournalStore,
  { migration, ...requested }: RequestedState & { readonly migration: string },
): JournalStore {
  const { journals } = getProcessState();
  // What an earlier session has seen stays valid if this one cannot read the journal.
  const known: KnownJournal = { ...requested, entries: journals.get(migration)?.entries ?? [] };
  journals.set(migration, known);
  return {
    async read() {
      known.entries = await store.read();
      return known.entries;
    },
    // Cache the entries first: if the process is interrupted during the write, they may already be on the hosts.
    async append(entries, options) {
      known.entries = [...known.entries, ...entries];
      await store.append(entries, options);
    },
  };
}

/** Records an observed outage, so that the last line does not claim from the journal alone that writes are working. */
export function recordOutage(migration: string, side: ActiveSide | undefined): void {
  const known = getProcessState().journals.get(migration);
  if (known) known.outage = side;
}

/**
 * Formats the write status of all migrations that this process has worked on, or returns undefined if there are none.
 */
export function formatStatus(): string | undefined {
  const statuses = [...getProcessState().journals.values()].map(({ entries, outage, ...requested }) =>
    outage
      ? `WRITES ARE PAUSED: the ${outage} does not accept writes from clients.`
      : formatWriteStatus(readHistory(reconstructRuns(entries)), requested),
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
}

export function formatWriteStatus(history: History, requested: RequestedState): string {
  const pause = findWritePauseInJournal(history, requested.consumers, requested.abandonedConsumers);
  return pause ? formatWritesPausedMessage(pause, requested) : WRITES_NOT_PAUSED;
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
  if (behind.length === 0 || (pause && !pause.isUncertain)) return pause;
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
    return { headline: `WRITES ARE PAUSED: everything that uses ZooKeeper cannot write, ${cause}`, to };
  const headline =
    `WRITES MAY BE PAUSED, ${cause}. Frozen servers thaw by themselves, unless the cutover was about to commit: ` +
    "pulumi-zookeeper recover resumes writes in either case";
  return { headline, to, isUncertain: true };
}

function formatWritesPausedMessage({ headline, to }: WritePause, { active }: RequestedState): string {
  const other = getOppositeSide(to);
  const formatCommand = (side: ActiveSide) =>
    side === active ? "run the same command again." : formatActivateCommand(side);
  return `${headline}.\n  Continue to ${to}: ${formatCommand(to)}\n  Or return to ${other}: ${formatCommand(other)}`;
}
