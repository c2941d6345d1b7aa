/**
 * What the journals on an ensemble's own hosts contribute to `status`. Pulumi's state has no migration after a failed
 * first `up`, or once `source` is removed, but these journals still record a write pause and the data that was moved.
 */
import type { Loss } from "../../engine/consent";
import { MigrationError, type Problem } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import { advise, OR, UP } from "../../engine/remedy";
import { getMigrationDirectory } from "../../journal/state-directory";
import { readFinalizedIds } from "../../migration/discovery/finalized-marks";
import { findMigrationsOfEnsemble, type FoundMigration } from "../../migration/ownership/found-migrations";
import { isOpeningDeferred } from "../../migration/preflight/split-brain/lifted-pin";
import { findServingSide } from "../../migration/state/history";
import { findWritePauseInJournal } from "../../migration/state/write-pause";
import {
  areWritesMissing,
  checkDataIntact,
  describeMissingWrites,
} from "../../zookeeper/observation/data-intact";
import { createFinding, toFinding, type Finding } from "../../zookeeper/observation/verify-serving";
import type { ServerStatus } from "../../zookeeper/server/ensemble";
import { isCommitUnconfirmed } from "../../zookeeper/steps/cutover/commit";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { findEnsembleBaseline, hasMovedDataTo } from "./lost-data";

export interface RecordedMigrations {
  readonly findings: readonly Finding[];
  /**
   * `target` if a migration that is not finalized has sent its clients to this ensemble, and otherwise `source`. Absent if
   * the journals cannot be read.
   */
  readonly side?: ActiveSide;
  /** Set if a migration to this ensemble has left its clients on the source. An undo does not restart the servers. */
  readonly isUnused?: boolean;
}

/** @param isTarget whether the ensemble is known to be the target of the migration that is not finalized */
export async function verifyRecordedMigrations(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
  isTarget: boolean,
): Promise<RecordedMigrations> {
  try {
    const { open, finalized } = await findMigrationsByState(runtime);
    // If the ensemble is known to be the target, the serving side is enough. Otherwise the move must have led to this ensemble.
    const arrived = isTarget ? findServedByTarget(open) : findMovedHere(runtime, open);
    const dataFindings = await describeMissingData(runtime, statuses, arrived ?? finalized);
    // The open migrations that are known to have this ensemble as their target.
    const incoming = isTarget ? open : [];
    return {
      findings: [
        ...open.flatMap(describePause),
        ...incoming.flatMap(describeUnopenedSource),
        ...dataFindings,
      ],
      side: arrived ? "target" : "source",
      isUnused: incoming.length > 0 && incoming.every(({ history }) => history.isSettledOn("source")),
    };
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    const text = `the journals were not checked: ${error.text}`;
    return { findings: [{ level: "unknown", text }] };
  }
}

/** The migrations whose journals are on the ensemble's hosts. */
interface MigrationsByState {
  /** The migrations that are not finalized. */
  readonly open: readonly FoundMigration[];
  /** The migration whose marker of finalizing is on the hosts. */
  readonly finalized: FoundMigration | undefined;
}

async function findMigrationsByState(runtime: RuntimeContext): Promise<MigrationsByState> {
  const [migrations, finalizedIds] = await Promise.all([
    findMigrationsOfEnsemble(runtime, runtime.installed(), runtime.hostNames),
    readFinalizedIds(runtime),
  ]);
  const finalized = migrations.find(({ folder }) => finalizedIds.map(getMigrationDirectory).includes(folder));
  const open = migrations.filter((migration) => migration !== finalized && !migration.history.finalized);
  return { open, finalized };
}

function findServedByTarget(migrations: readonly FoundMigration[]): FoundMigration | undefined {
  return migrations.find(({ history }) => findServingSide(history) === "target");
}

function findMovedHere(
  runtime: RuntimeContext,
  migrations: readonly FoundMigration[],
): FoundMigration | undefined {
  return migrations.find((migration) => hasMovedDataTo(runtime.installed(), migration));
}

/**
 * Reports a write pause that the journal shows. An interrupted cutover counts as one, although its servers may have
 * resumed by themselves, because the other ensemble cannot be asked without the migration's arguments.
 */
function describePause({ history }: FoundMigration): Finding[] {
  const pause = findWritePauseInJournal(history, { consumers: [] });
  if (!pause) return [];
  return [createFinding("critical", `${pause.headline}.`, advise`Run ${UP}.`)];
}

/**
 * Reports a rollback after which the source may not have been opened to clients. The source cannot be asked without the
 * migration's arguments, so this relies on the journal.
 */
function describeUnopenedSource({ history }: FoundMigration): Finding[] {
  if (history.active !== "source" || !isOpeningDeferred(history)) return [];
  if (!isCommitUnconfirmed(history.findLastMoveTo("source"))) return [];
  return [
    createFinding(
      "critical",
      "WRITES MAY BE PAUSED: the source accepted no write after the rollback.",
      advise`Run ${UP}.`,
    ),
  ];
}

/** Returns the loss of an ensemble that serves without the data which a migration has brought to it. */
export async function findMissingWrites(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
): Promise<Loss | undefined> {
  const { open, finalized } = await findMigrationsByState(runtime);
  const arrived = findMovedHere(runtime, open);
  const { losses: problems, lossToAccept } = await checkBaseline(runtime, statuses, arrived ?? finalized);
  return problems.some(areWritesMissing) ? lossToAccept : undefined;
}

async function describeMissingData(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
  migration: FoundMigration | undefined,
): Promise<Finding[]> {
  const {
    losses: problems,
    unobserved = [],
    lossToAccept,
  } = await checkBaseline(runtime, statuses, migration);
  const toCriticalFinding = (problem: Problem) => {
    const { fix, remedies = [] } = problem;
    const advice = advise`${{ fix, remedies }} ${OR}Or give up those copies. ${runtime.consent.offer(lossToAccept)}`;
    return toFinding("critical", areWritesMissing(problem) ? { ...problem, ...advice } : problem);
  };
  return [...problems.map(toCriticalFinding), ...unobserved.map((problem) => toFinding("unknown", problem))];
}

/**
 * Compares the servers with the baseline, which is what the migration has recorded about the data that it brought.
 * @returns the problems in `losses` and `unobserved`, and in `lossToAccept` what the operator would have to accept to go on without that data
 */
async function checkBaseline(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
  migration: FoundMigration | undefined,
) {
  const target = runtime.ensemble("target");
  const baseline = migration ? await findEnsembleBaseline(runtime, migration) : {};
  return {
    ...(await checkDataIntact(target, statuses, baseline)),
    lossToAccept: describeMissingWrites(target, baseline, migration?.history.lastMoveId),
  };
}
