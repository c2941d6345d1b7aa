/**
 * Reads from the journals what earlier moves have copied to the target: the data of a whole ensemble, or some subtrees.
 * `target-data.ts` lets a new migration replace these copies, and nothing else.
 *
 * More than one journal may count. The same target may have served for a trial with a different source, and that trial is another
 * migration, with a journal of its own.
 */
import type { Entry, Run } from "../../../engine/journal";
import { listSteps, type Plan } from "../../../engine/step";
import { getMigrationDirectory } from "../../../journal/state-directory";
import { isManaged } from "../../../zookeeper/config/target";
import type { CopiedTree } from "../../../zookeeper/observation/foreign-znodes";
import type { EnsembleFacts } from "../../../zookeeper/observation/observe";
import { parseFileZxid } from "../../../zookeeper/protocol/files/file-name";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { seed } from "../../../zookeeper/steps/seed/seed";
import { awaitQuorum } from "../../../zookeeper/steps/service/await-quorum";
import { start } from "../../../zookeeper/steps/service/start";
import { copyBulk } from "../../../zookeeper/steps/tree/copy-bulk";
import { retireData } from "../../../zookeeper/steps/tree/start-target";
import { verifyCopy } from "../../../zookeeper/steps/tree/verify-copy";
import { findMigrationsOfEnsemble } from "../../ownership/found-migrations";
import type { MigrationContext } from "../../state/context";
import type { History } from "../../state/history";
import { renameStepHosts } from "../../state/recorded-members";

/** Returns the history of this migration, and of other migrations to the target's hosts that are back on their source. */
export async function findHistoriesOfTarget({
  runtime,
  args,
  history,
}: MigrationContext): Promise<History[]> {
  // Other migrations do not count for an existing target: whatever they have left there belongs to its owner by now.
  if (!isManaged(args.target)) return [history];
  const { hosts } = args.target;
  const isMoveToTheseHosts = (run: Run) =>
    isMoveToTarget(run) &&
    listDestinationHosts(run.plan, runtime.ensemble("target")).some((host) => host in hosts);
  const migrations = await findMigrationsOfEnsemble(runtime, args.target);
  const otherHistories = migrations
    .filter(({ folder }) => folder !== getMigrationDirectory(runtime.migration))
    .map((migration) => migration.history)
    .filter((other) => other.isSettledOn("source") && other.runs.some(isMoveToTheseHosts));
  return [history, ...otherHistories];
}

export function isMoveToTarget({ plan: { operation } }: Run): boolean {
  return operation.kind === "move" && operation.to === "target";
}

/**
 * A move shows its destination in the hosts on which it starts servers, or waits for them to form a quorum. The hosts may
 * have been renamed since, so the result has the names that they have in `target` now.
 */
function listDestinationHosts(plan: Plan, target: Ensemble): string[] {
  const steps = renameStepHosts(plan, listSteps(plan), target.servers);
  return steps.filter(({ kind }) => kind === awaitQuorum.kind || kind === start.kind).map(({ host }) => host);
}

/** Returns the history of the migration whose copy of a whole ensemble is still on the target, if there is one. */
export function findOwnerOfWholeCopy(
  histories: readonly History[],
  { servers }: EnsembleFacts,
): History | undefined {
  const replacements: { history: History; run: Run }[] = [];
  for (const history of histories) {
    const run = history.runs.findLast(hasReplacedTargetData);
    if (run) replacements.push({ history, run });
  }
  const [latest] = replacements.toSorted((a, b) => b.run.begun.localeCompare(a.run.begun));
  if (!latest) return undefined;

  // Only a move of the whole ensemble has a seed. If the latest run has none, it was a partial move, so no whole copy is left.
  const seedZxid = seed.findResult(latest.run)?.lastZxid;
  if (seedZxid === undefined) return undefined;

  // Somebody may have deleted the copy since. All snapshots then have lower zxids than the seed.
  const snapshots = servers.flatMap(({ seen }) => seen?.snapshots ?? []);
  const stillHasCopy = snapshots.some(({ name }) => parseFileZxid(name) >= BigInt(seedZxid));
  return stillHasCopy ? latest.history : undefined;
}

/**
 * A finished move to the target has replaced data there, whereas an undone one has normally restored the previous data. The
 * exception is a partial move that has set outdated data aside and started the servers empty, which counts however it has ended.
 */
function hasReplacedTargetData(run: Run): boolean {
  const hasEmptied = retireData.isIn(run.plan) && run.begunSteps.some(({ kind }) => kind === start.kind);
  return isMoveToTarget(run) && (run.outcome === "done" || hasEmptied);
}

/**
 * For each migration or rollback by `tree`, returns its subtrees, and the time at which the target was known to hold there only
 * what the source has too. Znodes written after that time may exist nowhere else.
 *
 * A copy that was killed is skipped. It has no final journal entry, and the next entry may be days later.
 */
export function listCopiedTrees({ runs }: History): CopiedTree[] {
  const trees: CopiedTree[] = [];
  for (const run of runs) {
    // Only the route of a move by `tree` has roots.
    const roots = run.plan.route?.roots;
    const end = run.entries.findLast(isMoveToTarget(run) ? endsCopyToTarget : completesCopyToSource);
    if (roots && end) trees.push({ roots, copiedAtMs: Date.parse(end.at) });
  }
  return trees;
}

/**
 * A move by `tree` copies in two steps, `copyBulk` and then `verifyCopy`. Whatever either has written to the target came from the
 * source, even if the step has failed halfway.
 */
function endsCopyToTarget(entry: Entry): boolean {
  if (entry.event !== "done" && entry.event !== "failed") return false;
  return entry.step === verifyCopy.id || entry.step === copyBulk.id;
}

/** In a rollback, the source has all of the target's znodes only once the final copy has succeeded. */
function completesCopyToSource(entry: Entry): boolean {
  return entry.event === "done" && entry.step === verifyCopy.id;
}
