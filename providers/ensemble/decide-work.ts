/**
 * Decides, for `diff` and `update` of a `ZooKeeperEnsemble`, whether there is work on the hosts, and whether it is done now.
 *
 * No work begins without a _review_, which observes the hosts and returns either a plan or the problems that prevent it.
 * `check` reviews most work. But Pulumi gives `check` only the inputs, whereas a failed update and drift are recorded in
 * the outputs. Their repair is therefore reviewed here.
 */
import { hasUnknownValue } from "../../core/arguments/unknown-values";
import { formatFinding, Refusal, type Problem } from "../../core/engine/errors";
import { formatInstallRows } from "../../core/migration/preview/ensemble-review";
import { canRollBackWithoutRepair } from "../../core/operations/ensemble/migration-readiness";
import { reviewEnsemble } from "../../core/operations/ensemble/review-change";
import { formatFacts } from "../../core/report/plan-text";
import type { EnsembleArgs } from "../../core/zookeeper/config/args";
import { differsOnHosts, discoverArgs, type Change } from "./change";
import { getChangeOptions } from "./change-options";
import { findReasonToPostponeRepair, POSTPONED_MESSAGE, yieldsToMigration } from "./postponing";

/** What an update does on the hosts: nothing, its work now, or its work in a later update, after the migration's. */
export type Work = "none" | "now" | "postponed";

/** Why there is work on the hosts. */
type Cause =
  /** `check` has found an interrupted change in the journal. */
  | "interrupted-change"
  /** The arguments were edited after a successful update. */
  | "edit"
  /** The arguments were edited after a failed first installation. */
  | "edit-after-failed-installation"
  /** The arguments were edited after any other update that has failed or was postponed. */
  | "edit-after-failed-update"
  /** The arguments are the same, but the last update has failed or was postponed, or a refresh has found drift. */
  | "repair";

type Log = (line: string) => void;

/**
 * @param log prints the plan of a repair, or why work is postponed. By default nothing is printed.
 * @throws Refusal if the work is impossible, and cannot be postponed
 */
export async function decideWork(change: Change, log: Log = () => undefined): Promise<Work> {
  const cause = findCause(change);
  if (!cause) return "none";
  // A preview with unknown inputs cannot look at the hosts, so it announces an update.
  if (hasUnknownValue(change.desired.properties)) return "now";
  if (await yieldsToMigration(change)) {
    log(POSTPONED_MESSAGE);
    return "postponed";
  }

  switch (cause) {
    case "interrupted-change":
    case "edit":
      // `check` has reviewed this work.
      return "now";
    case "edit-after-failed-installation":
      return reviewCorrectedInstallation(change, log);
    case "edit-after-failed-update":
      // After a failed update, Pulumi keeps the earlier inputs. If the edit only takes the failed change back, `check` has
      // seen equal inputs and reviewed nothing, although the hosts are half changed.
      return reviewEdit(change, await discoverArgs(change.desired), log);
    case "repair":
      return reviewRepair(change, log);
  }
}

/** @returns undefined if there is no work */
function findCause(change: Change): Cause | undefined {
  const { old, desired } = change;
  const isEdited = differsOnHosts(change);
  if (desired.unsettled) return "interrupted-change";
  if (isEdited && !old.incomplete) return "edit";
  if (isEdited && old.neverRan) return "edit-after-failed-installation";
  if (isEdited) return "edit-after-failed-update";
  const hasDrift = Boolean(old.drift?.length);
  return old.incomplete || hasDrift ? "repair" : undefined;
}

/**
 * The review by `check` is enough for a corrected first installation, unless the hosts show a migration that is yet to
 * be rolled back. `canRollBackWithoutRepair` also presumes such a migration if no host answers.
 */
async function reviewCorrectedInstallation(change: Change, log: Log): Promise<Work> {
  const args = await discoverArgs(change.desired);
  if (await canRollBackWithoutRepair(args)) return reviewEdit(change, args, log);
  return "now";
}

/** Does not print the plan, because showing the plan of edited arguments is the task of `check`. */
async function reviewEdit(change: Change, args: EnsembleArgs, log: Log): Promise<Work> {
  const { plan, problems } = await reviewEnsemble(args, getChangeOptions(change));
  if (!plan) return postponeOrRefuse(change, problems, log);
  return "now";
}

async function reviewRepair(change: Change, log: Log): Promise<Work> {
  const args = await discoverArgs(change.desired);
  const review = await reviewEnsemble(args, getChangeOptions(change));
  if (!review.plan) return postponeOrRefuse(change, review.problems, log);
  log(formatFacts(formatInstallRows(args, review.plan, review)));
  return "now";
}

/** Handles a review that has found problems instead of a plan. */
function postponeOrRefuse(change: Change, problems: readonly Problem[], log: Log): "postponed" {
  const reason = findReasonToPostponeRepair(change, problems);
  if (reason === undefined) throw new Refusal(problems);
  for (const problem of problems)
    log(`postponed: not repaired, since ${reason}: ${problem.where}: ${formatFinding(problem)}`);
  return "postponed";
}
