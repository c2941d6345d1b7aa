/**
 * What `status` can say about a managed ensemble's migrations when Pulumi's state has none, from their journals on the ensemble's
 * own hosts. Changes nothing. It finds out whether clients were sent to this ensemble, and reports three things:
 *
 * 1. An _open_ migration, which is one that is not finalized, has left writes paused.
 * 2. A rollback may have left the source closed to clients.
 * 3. The ensemble lacks data that a migration has brought to it.
 */
import { ask } from "../../engine/ask";
import type { Consent, Loss } from "../../engine/consent";
import type { Problem } from "../../engine/errors";
import { advise, appendAlternative, UP } from "../../engine/remedy";
import type { FoundMigration } from "../../migration/ownership/found-migrations";
import { isOpeningDeferred } from "../../migration/preflight/split-brain/lifted-pin";
import { findServingSide } from "../../migration/state/history";
import { findWritePauseInJournal } from "../../migration/state/write-pause";
import { areWritesMissing } from "../../zookeeper/observation/data-intact";
import { createFinding, toFinding, type Finding } from "../../zookeeper/observation/verify-serving";
import type { ServerStatus } from "../../zookeeper/server/ensemble";
import { isCommitUnconfirmed } from "../../zookeeper/steps/cutover/commit";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { checkMigratedData } from "./migrated-data";
import { findOpenMigrationToHere, readRecordedMigrations } from "./recorded-migrations";

export type ClientPlacement =
  | "sent here" // An open migration has sent its clients to this ensemble.
  | "left on source" // The migration to this ensemble was undone or rolled back.
  | "not migrating" // Neither of those: for example, the ensemble stands alone, or its migration is finalized.
  | "unknown"; // The journals cannot be read.

interface JournalVerdict {
  readonly findings: readonly Finding[];
  readonly clients: ClientPlacement;
}

/**
 * @param statuses the servers' present answers
 * @param options.isTarget whether the stack's configuration says that the open migrations lead to this ensemble
 */
export async function observeMigrationFindings(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
  { isTarget }: { readonly isTarget: boolean },
): Promise<JournalVerdict> {
  const judge = isTarget ? judgeKnownTarget : judgeOtherEnsemble;
  const verdict = await ask(judge(runtime, statuses));
  if (verdict.state === "known") return verdict.value;
  const text = `the journals were not checked: ${verdict.error.text}`;
  return { findings: [{ level: "unknown", text }], clients: "unknown" };
}

/** The side that the journals call `target` is this ensemble, so they tell directly where the clients are. */
async function judgeKnownTarget(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
): Promise<JournalVerdict> {
  const { open, finalized } = await readRecordedMigrations(runtime);
  const incomingMigration = open.find(({ history }) => findServingSide(history) === "target");
  const missingData = await describeMissingData(runtime, statuses, incomingMigration ?? finalized);
  const findings = [...open.flatMap(describePause), ...open.flatMap(describeClosedSource), ...missingData];

  if (incomingMigration) return { findings, clients: "sent here" };
  const areAllOnSource = open.length > 0 && open.every(({ history }) => history.isSettledOn("source"));
  return { findings, clients: areAllOnSource ? "left on source" : "not migrating" };
}

/** This ensemble may be the source of an open migration, so a migration counts as incoming only if its move's plan names these hosts. */
async function judgeOtherEnsemble(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
): Promise<JournalVerdict> {
  const migrations = await readRecordedMigrations(runtime);
  const incomingMigration = findOpenMigrationToHere(runtime, migrations);
  const missingData = await describeMissingData(runtime, statuses, incomingMigration ?? migrations.finalized);
  const findings = [...migrations.open.flatMap(describePause), ...missingData];
  return { findings, clients: incomingMigration ? "sent here" : "not migrating" };
}

/**
 * An interrupted cutover counts as a pause even if its servers have resumed by themselves, because the other ensemble cannot be
 * asked without the migration's arguments.
 */
function describePause({ history }: FoundMigration): Finding[] {
  // Without those arguments no consumer is declared either. The consumers that the journal itself names are still considered.
  const pause = findWritePauseInJournal(history, { consumers: [] });
  if (!pause) return [];
  return [createFinding("critical", `${pause.headline}.`, advise`Run ${UP}.`)];
}

/**
 * A live rollback keeps the source closed to clients until its commit. Suppose that the commit could not reach some of the source's
 * hosts, and that its test write was never confirmed. The source may then have no quorum that clients can reach.
 */
function describeClosedSource({ history }: FoundMigration): Finding[] {
  const isAnySourceServerClosed = history.active === "source" && isOpeningDeferred(history);
  if (!isAnySourceServerClosed) return [];
  const rollback = history.findLastMoveTo("source");
  if (!isCommitUnconfirmed(rollback)) return [];
  const text = "WRITES MAY BE PAUSED: the source accepted no write after the rollback.";
  return [createFinding("critical", text, advise`Run ${UP}.`)];
}

/** @param migration the migration that has brought the data. Without it, the servers are only compared with each other */
async function describeMissingData(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
  migration: FoundMigration | undefined,
): Promise<Finding[]> {
  const { problems, unobserved, lossToAccept } = await checkMigratedData(runtime, statuses, migration);
  const problemsWithOffer = problems.map((problem) => addOfferOfLoss(problem, lossToAccept, runtime.consent));
  return [
    ...problemsWithOffer.map((problem) => toFinding("critical", problem)),
    ...unobserved.map((problem) => toFinding("unknown", problem)),
  ];
}

/** The problem about missing writes advises restoring them from the surviving copies. This adds the alternative of giving them up. */
function addOfferOfLoss(problem: Problem, loss: Loss, consent: Consent): Problem {
  if (!areWritesMissing(problem)) return problem;
  return appendAlternative(problem, advise`Or give up those copies. ${consent.offer(loss)}`);
}
