/**
 * Reads the migrations' journals on a managed ensemble's own hosts, for `status` and for an update that accepts a loss. Pulumi's
 * state has no migration after a failed first `up`, or once `source` is removed, but these journals still record a write pause and
 * the data that was moved. Changes nothing.
 *
 * A migration is _open_ until it is finalized.
 */
import { ask } from "../../engine/ask";
import type { Consent, Loss } from "../../engine/consent";
import type { Problem } from "../../engine/errors";
import { advise, OR, UP, type Advice } from "../../engine/remedy";
import { getMigrationDirectory } from "../../journal/state-directory";
import { readFinalizedIds } from "../../migration/discovery/finalized-marks";
import { findMigrationsOfEnsemble, type FoundMigration } from "../../migration/ownership/found-migrations";
import { isOpeningDeferred } from "../../migration/preflight/split-brain/lifted-pin";
import { findServingSide } from "../../migration/state/history";
import { findWritePauseInJournal } from "../../migration/state/write-pause";
import { areWritesMissing } from "../../zookeeper/observation/data-intact";
import { createFinding, toFinding, type Finding } from "../../zookeeper/observation/verify-serving";
import type { ServerStatus } from "../../zookeeper/server/ensemble";
import { isCommitUnconfirmed } from "../../zookeeper/steps/cutover/commit";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { checkMigratedData, hasMovedDataTo } from "./migrated-data";

export interface JournalVerdict {
  readonly findings: readonly Finding[];
  readonly clients:
    | "sent here" // An open migration has sent its clients to this ensemble.
    | "left on source" // The migration to this ensemble was undone or rolled back.
    | "not migrating" // Neither of those: for example, the ensemble stands alone, or its migration is finalized.
    | "unknown"; // The journals cannot be read.
}

/** @param isTarget whether the ensemble is known to be the target of the open migration */
export async function verifyRecordedMigrations(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
  isTarget: boolean,
): Promise<JournalVerdict> {
  const verdict = await ask(judgeJournals(runtime, statuses, isTarget));
  if (verdict.state === "known") return verdict.value;
  const text = `the journals were not checked: ${verdict.error.text}`;
  return { findings: [{ level: "unknown", text }], clients: "unknown" };
}

async function judgeJournals(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
  isTarget: boolean,
): Promise<JournalVerdict> {
  const { open, finalized } = await findMigrationsByState(runtime);
  // An open migration may also lead away from this ensemble. Unless the caller rules that out, the move's plan must show that it
  // has led here.
  const sender = isTarget ? findServedByTarget(open) : findMovedHere(runtime, open);
  const dataFindings = await describeMissingMigratedData(runtime, statuses, sender ?? finalized);
  const findings = [
    ...open.flatMap(describePause),
    ...(isTarget ? open.flatMap(describeUnopenedSource) : []),
    ...dataFindings,
  ];

  if (sender) return { findings, clients: "sent here" };
  const areAllOnSource =
    isTarget && open.length > 0 && open.every(({ history }) => history.isSettledOn("source"));
  return { findings, clients: areAllOnSource ? "left on source" : "not migrating" };
}

/** Returns the loss to accept if the ensemble serves without the data that a migration has brought to it. */
export async function findMissingWrites(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
): Promise<Loss | undefined> {
  const { open, finalized } = await findMigrationsByState(runtime);
  const migration = findMovedHere(runtime, open) ?? finalized;
  const { problems, lossToAccept } = await checkMigratedData(runtime, statuses, migration);
  return problems.some(areWritesMissing) ? lossToAccept : undefined;
}

interface MigrationsByState {
  readonly open: readonly FoundMigration[];
  /** The migration whose finalizing has left its marker file on these hosts, and which has therefore led here. */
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

async function describeMissingMigratedData(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
  migration: FoundMigration | undefined,
): Promise<Finding[]> {
  const { problems, unobserved, lossToAccept } = await checkMigratedData(runtime, statuses, migration);
  return [
    ...problems.map((problem) =>
      toFinding("critical", addOfferOfLoss(problem, lossToAccept, runtime.consent)),
    ),
    ...unobserved.map((problem) => toFinding("unknown", problem)),
  ];
}

/** The problem about missing writes advises restoring them from the surviving copies. This adds the alternative of giving them up. */
function addOfferOfLoss(problem: Problem, loss: Loss, consent: Consent): Problem {
  if (!areWritesMissing(problem)) return problem;
  const restoreFromCopies: Advice = { fix: problem.fix, remedies: problem.remedies ?? [] };
  return { ...problem, ...advise`${restoreFromCopies} ${OR}Or give up those copies. ${consent.offer(loss)}` };
}

/**
 * Reports a write pause that the journal shows. An interrupted cutover counts as a pause even if its servers have resumed by
 * themselves, because the other ensemble cannot be asked without the migration's arguments.
 */
function describePause({ history }: FoundMigration): Finding[] {
  const pause = findWritePauseInJournal(history, { consumers: [] });
  if (!pause) return [];
  return [createFinding("critical", `${pause.headline}.`, advise`Run ${UP}.`)];
}

/** Reports a rollback after which, according to the journal, the source may not have been opened to clients. */
function describeUnopenedSource({ history }: FoundMigration): Finding[] {
  if (history.active !== "source" || !isOpeningDeferred(history)) return [];
  if (!isCommitUnconfirmed(history.findLastMoveTo("source"))) return [];
  const text = "WRITES MAY BE PAUSED: the source accepted no write after the rollback.";
  return [createFinding("critical", text, advise`Run ${UP}.`)];
}
