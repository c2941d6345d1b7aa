/**
 * What `status` can say about a managed ensemble's migrations when Pulumi's state has none, from their journals on the ensemble's
 * own hosts. Changes nothing. It finds out whether clients were sent to this ensemble, and reports three things:
 *
 * 1. An _open_ migration, which is one that is not finalized, has left writes paused.
 * 2. A rollback may have left the source closed to clients.
 * 3. The ensemble lacks data that a migration has brought to it.
 */
import { ask, assumeIfUnknown } from "../../engine/ask";
import type { Consent, Loss } from "../../engine/consent";
import type { Problem } from "../../engine/errors";
import { advise, appendAlternative, UP } from "../../engine/remedy";
import type { FoundMigration } from "../../migration/ownership/found-migrations";
import { isOpeningDeferred } from "../../migration/preflight/split-brain/lifted-pin";
import { findServingSide } from "../../migration/state/history";
import { findWritePauseInJournal } from "../../migration/state/write-pause";
import { areWritesMissing } from "../../zookeeper/observation/missing-writes";
import { createFinding, toFinding, type Finding } from "../../zookeeper/observation/verify-serving";
import type { ServerStatus } from "../../zookeeper/server/ensemble";
import { isCommitUnconfirmed } from "../../zookeeper/steps/cutover/commit";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { checkMigratedData } from "./migrated-data";
import { readRuns } from "./read-runs";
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
  const verdict = await ask(judgeJournals(runtime, statuses, { isTarget }));
  if (verdict.state === "known") return verdict.value;
  const text = `the journals were not checked: ${verdict.error.text}`;
  return { findings: [{ level: "unknown", text }], clients: "unknown" };
}

async function judgeJournals(
  runtime: RuntimeContext,
  statuses: readonly ServerStatus[],
  { isTarget }: { readonly isTarget: boolean },
): Promise<JournalVerdict> {
  const migrations = await readRecordedMigrations(runtime);
  const { open, finalized } = migrations;
  // Unless this ensemble is known to be the target, it may be the source of an open migration. A migration then counts as incoming
  // only if the plan of its move names these hosts, and nothing is said about "the source" or its clients.
  const incoming = isTarget ? open.find(isServedByTarget) : findOpenMigrationToHere(runtime, migrations);

  const missingData = await describeMissingData(runtime, statuses, incoming ?? finalized);
  const pauses = open.flatMap(describePause);
  const closedSources = isTarget ? open.flatMap(describeClosedSource) : [];
  const findings = [...pauses, ...closedSources, ...missingData];

  if (incoming) return { findings, clients: "sent here" };
  if (isTarget && areAllSettledOnSource(open)) return { findings, clients: "left on source" };
  return { findings, clients: "not migrating" };
}

function isServedByTarget({ history }: FoundMigration): boolean {
  return findServingSide(history) === "target";
}

function areAllSettledOnSource(migrations: readonly FoundMigration[]): boolean {
  return migrations.length > 0 && migrations.every(({ history }) => history.isSettledOn("source"));
}

/**
 * Returns a finding if the journal shows that writes are paused. The pause may have ended by itself since, but without the migration's
 * arguments the other ensemble cannot be asked.
 */
function describePause({ history }: FoundMigration): Finding[] {
  // Without those arguments no consumer is declared either. The consumers that the journal itself names are still considered.
  const pause = findWritePauseInJournal(history, { consumers: [] });
  if (!pause) return [];
  return [createFinding("critical", `${pause.headline}.`, advise`Run ${UP}.`)];
}

/**
 * Returns a finding if a rollback may have left the source without a quorum that clients can reach. A live rollback keeps the source
 * closed to clients until its commit, which opens the servers and then confirms with a test write that they serve. The finding needs
 * both failures: the opening of some servers was deferred because their hosts were down, and the test write was not confirmed.
 */
function describeClosedSource({ history }: FoundMigration): Finding[] {
  const isDataOnSource = history.active === "source";
  if (!isDataOnSource || !isOpeningDeferred(history)) return [];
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
  const { problems, unobserved, describeLoss } = await checkMigratedData(runtime, statuses, migration);
  // Without the journal, the token is one that the update does not accept.
  const runs = problems.some(areWritesMissing) ? assumeIfUnknown(await ask(readRuns(runtime)), []) : [];
  const lossToAccept = describeLoss(runs);
  const problemsWithOffer = problems.map((problem) => addOfferOfLoss(problem, lossToAccept, runtime.consent));
  return [
    ...problemsWithOffer.map((problem) => toFinding("critical", problem)),
    ...unobserved.map((problem) => toFinding("unknown", problem)),
  ];
}

/**
 * If the ensemble lacks writes, the problem's advice is to restore them from the copies that other servers still have. This appends the
 * alternative, a token with which the operator accepts the loss.
 */
function addOfferOfLoss(problem: Problem, loss: Loss, consent: Consent): Problem {
  if (!areWritesMissing(problem)) return problem;
  return appendAlternative(problem, advise`Or give up those copies. ${consent.offer(loss)}`);
}
