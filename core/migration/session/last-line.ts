/**
 * Formats the last lines of every run, which say whether writes are paused, and which command to run next. This reads only the
 * known journal, because a process that is told to exit has no time to contact a host.
 */
import { reconstructRuns } from "../../engine/journal";
import { getOppositeSide, type ActiveSide } from "../../engine/operation";
import { formatActivateCommand, RECOVER } from "../../engine/remedy";
import { readHistory, type History } from "../state/history";
import { findWritePauseInJournal, type WritePause } from "../state/write-pause";
import type { ObservedWrites, RequestedState } from "./known-journal";
import { getProcessState } from "./process-state";

export const WRITES_NOT_PAUSED = "Writes are not paused.";
interface StatusOptions {
  /** Leaves out the commands that end a pause, for a message that suggests its own. @default false */
  readonly omitsCommands?: boolean;
}

/** Covers all migrations that this process has worked on. @returns undefined if there are none */
export function formatLastLines(options: StatusOptions = {}): string | undefined {
  const journals = [...getProcessState().journals.values()];
  if (journals.length === 0) return undefined;
  const statuses = journals.map((journal) => {
    const { entries, describe, consumers, abandonedConsumers, active, observed } = journal;
    const history = readHistory(reconstructRuns(entries, describe));
    // If another process has planned a move or a repointing since, one of the suggested commands would reverse its work.
    const omitsCommands = options.omitsCommands || journal.hasForeignPlan;
    return formatWriteStatus(history, { consumers, abandonedConsumers, active, omitsCommands }, observed);
  });
  const troubles = statuses.filter((status) => status !== WRITES_NOT_PAUSED);
  return troubles.length > 0 ? troubles.join("\n") : WRITES_NOT_PAUSED;
}

/** @param observed what the servers have answered after a failure, which overrules what the journal suggests about them */
export function formatWriteStatus(
  history: History,
  request: RequestedState & StatusOptions,
  observed?: ObservedWrites,
): string {
  const pause = findWritePauseInJournal(history, request);

  // Only the journal is known.
  if (!observed) return pause ? formatPause(pause, request) : WRITES_NOT_PAUSED;

  // ZooKeeper serves, whatever the journal suggests. A consumer may still be stopped, which only the journal can tell.
  if (observed.state === "serving") {
    if (pause?.cause === "consumers") return formatPause(pause, request);
    return formatServingStatus(history, request.consumers, observed);
  }

  // ZooKeeper was not seen to serve. The journal adds the commands, and a label such as "(state: armed)".
  const outage = formatOutage(observed);
  if (!pause) return `${outage}.`;
  return formatPause({ ...pause, headline: `${outage} ${pause.stateLabel}` }, request);
}

function formatPause(
  { headline, destination, nextCommand }: WritePause,
  { active: requestedSide, omitsCommands }: RequestedState & StatusOptions,
): string {
  if (omitsCommands) return `${headline}.`;
  const origin = getOppositeSide(destination);
  const formatCommand = (side: ActiveSide) =>
    side === requestedSide ? "run the same command again." : formatActivateCommand(side);

  const lines = [`${headline}.`];
  if (nextCommand === "recover") lines.push(`  Resume writes first: ${RECOVER.fix}`);
  lines.push(
    `  Continue to ${destination}: ${formatCommand(destination)}`,
    `  Or return to ${origin}: ${formatCommand(origin)}`,
  );
  return lines.join("\n");
}

/** ZooKeeper serves and no consumer is known to be paused. Names the clients that may still be unable to write. */
function formatServingStatus(
  history: History,
  consumers: readonly string[],
  observed: ObservedWrites,
): string {
  const doubts = consumers
    .flatMap((name) => history.findLastRepointing(name) ?? [])
    .filter(({ outcome }) => outcome === undefined)
    .map(
      ({ plan }) =>
        `${plan.operation.consumer} has not passed the checks that end its repointing, so it or its jobs may be down`,
    );
  if (observed.silent) doubts.push(`clients get no answer at ${observed.silent.join(", ")}`);
  return doubts.length > 0
    ? `The ${observed.side} accepts writes, but ${doubts.join(", and ")}.`
    : WRITES_NOT_PAUSED;
}

function formatOutage({ side, state, silent: silentAddresses }: ObservedWrites): string {
  if (silentAddresses)
    return `WRITES ARE PAUSED for the clients of ${silentAddresses.join(", ")}: the ${side} serves only at its own addresses`;
  if (state === "paused") return `WRITES ARE PAUSED: the ${side} does not accept writes from clients`;
  return `WRITES MAY BE PAUSED: the ${side} was not seen to accept writes, and too few of its hosts could be asked`;
}
