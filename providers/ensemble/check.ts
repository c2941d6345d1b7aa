/**
 * The `check` method of `ZooKeeperEnsemble`. Pulumi calls it in a preview, and again before an update. It changes no host.
 *
 * After the checks that apply to every ensemble, it tells four cases apart:
 *
 * | case                                       | what happens                                   |
 * | ------------------------------------------ | ---------------------------------------------- |
 * | a preview does not know some inputs yet    | only the known inputs are checked              |
 * | a new resource                             | the installation is reviewed                   |
 * | edited arguments, or an interrupted change | the update is reviewed, unless it is postponed |
 * | anything else                              | the inputs are accepted with the stored plan   |
 *
 * A _review_ observes the hosts, and returns either a plan or the problems that prevent it. Pulumi stops at the first
 * resource that fails, so a refusal here also blocks the ensemble's migration, including its rollback. That is why some
 * work is postponed instead of refused (`postponing.ts`).
 */
import { hasUnknownValue } from "../../core/arguments/unknown-values";
import type { Problem } from "../../core/engine/errors";
import type { Hosts } from "../../core/host/contract";
import { discoverEnsemble } from "../../core/migration/discovery/discover-ensemble";
import { managedEnsembleSchema } from "../../core/migration/inputs/args";
import { hasPendingEnsembleWork } from "../../core/operations/ensemble/ensemble-journal";
import { reviewEnsemble } from "../../core/operations/ensemble/review-change";
import { waitForSshd } from "../../core/operations/migration/pending-machines";
import type { EnsembleArgs, WrittenEnsemble } from "../../core/zookeeper/config/args";
import { completeEnsembleArgs } from "../../core/zookeeper/discovery/complete-managed";
import { listLeavingHosts } from "../../core/zookeeper/steps/install/roster";
import {
  acceptInputs,
  parseArgsForCheck,
  refuseInputs,
  toCaller,
  type CheckResult,
  type Properties,
} from "../lifecycle/lifecycle";
import { adoptsWithoutRepair } from "./adoption";
import { differsOnHosts, discoverArgs, readChange, requireValidArgs, type Change } from "./change";
import { getChangeOptions } from "./change-options";
import {
  acceptAdoption,
  acceptReview,
  acceptWorkAfterMigration,
  answerIncompletePreview,
  leaveProblemsToMigration,
  skipInterruptedChange,
} from "./check-results";
import { checkMayStandAlone, warnOfDroppedMigration } from "./dropped-migration";
import { checkImmutableArguments } from "./immutable-arguments";
import { asksForRollbackFromHere } from "./migration-role";
import { checkJoiningHostsUnclaimed } from "./other-stacks";
import { isPostponedForMigration } from "./postponing";
import { mayPostponeInterruptedChange } from "./postponing-refusals";
import { refuseReview } from "./refuse-review";

export async function checkEnsemble(olds: Properties, news: Properties): Promise<CheckResult> {
  const conflicts = await checkJoiningHostsUnclaimed(olds, news);
  if (conflicts.length > 0) return refuseInputs(news, conflicts);

  const change = readChange(olds, news);
  if (hasUnknownInputs(news)) return answerIncompletePreview(change);
  const parsed = parseArgsForCheck(managedEnsembleSchema, news);
  if ("answer" in parsed) return parsed.answer;

  await waitForJoiningHosts(change, parsed.args.hosts);

  const standAloneProblems = await checkMayStandAlone(change);
  if (standAloneProblems.length > 0) return refuseInputs(news, standAloneProblems);
  await warnOfDroppedMigration(change);

  const storedArgs = change.old.args;
  const isNewResource = storedArgs === undefined;
  if (isNewResource) return checkInstallation(change);
  if (differsOnHosts(change)) return checkUpdate(change, storedArgs);
  // Pulumi's state knows nothing of a change or a removal that was killed, so the journal is asked.
  const wasInterrupted = await hasPendingEnsembleWork(parsed.args, toCaller(news, olds));
  if (wasInterrupted) return checkUpdate(change, storedArgs);
  return acceptInputs(news, { plan: change.old.plan });
}

/** `preparedBy` does not count: hosts that are not prepared yet are reviewed anyway (see {@link areHostsUnprepared}). */
function hasUnknownInputs(news: Properties): boolean {
  return hasUnknownValue({ ...news, preparedBy: undefined });
}

/** Whether this is a preview in which other resources of the program have yet to create or prepare the hosts. */
function areHostsUnprepared({ desired }: Change): boolean {
  return hasUnknownValue(desired.preparedBy);
}

/** Gives new machines time to boot. */
async function waitForJoiningHosts(change: Change, hosts: Hosts): Promise<void> {
  const { old, desired } = change;
  // A preview should name a silent host at once, and a rollback must not wait for an installation.
  const isPreview = desired.reviewing;
  if (isPreview || asksForRollbackFromHere(change)) return;
  const joiningHosts = listJoiningHosts(old.args?.hosts ?? {}, hosts);
  await waitForSshd(joiningHosts, toCaller(desired.properties), {
    areCreated: desired.preparedBy !== undefined,
  });
}

/** The hosts that join in a change are the hosts that would leave in the opposite change. */
function listJoiningHosts(before: Hosts, after: Hosts): Hosts {
  return listLeavingHosts(before, after);
}

/** Checks a new resource. Its ensemble may be installed already, as after the loss of Pulumi's state. */
async function checkInstallation(change: Change): Promise<CheckResult> {
  const { desired } = change;
  const args = await discoverArgs(desired);
  if (await adoptsWithoutRepair(args, desired)) return acceptAdoption(change);

  const review = await reviewEnsemble(args, getChangeOptions(change));
  const { problems } = review;
  if (problems.length === 0) return acceptReview(change, args, review);
  if (areHostsUnprepared(change)) return answerIncompletePreview(change, problems);
  // The program sets `installProblems` in a preview if the ensemble is the target of an open migration.
  const canMigrationReportProblems = desired.installProblems !== undefined;
  if (canMigrationReportProblems) return leaveProblemsToMigration(change, problems);
  return refuseReview(change, args, problems);
}

/** Checks edited arguments, or the continuation of an interrupted change. */
async function checkUpdate(change: Change, storedArgs: WrittenEnsemble): Promise<CheckResult> {
  const args = await discoverArgs(change.desired);
  const forbiddenEdits = await checkEditsAllowed(change, storedArgs, args);
  if (forbiddenEdits.length > 0) return refuseInputs(change.desired.properties, forbiddenEdits);
  if (await isPostponedForMigration(change)) return acceptWorkAfterMigration(change);

  const review = await reviewEnsemble(args, getChangeOptions(change));
  const { problems } = review;
  if (problems.length === 0) return acceptReview(change, args, review);
  if (mayPostponeInterruptedChange(change, problems)) return skipInterruptedChange(change, problems);
  if (areHostsUnprepared(change)) return answerIncompletePreview(change, problems);
  return refuseReview(change, args, problems);
}

/** Reports the edits of arguments that cannot change once the ensemble is installed. */
async function checkEditsAllowed(
  { old, desired }: Change,
  storedArgs: WrittenEnsemble,
  desiredArgs: EnsembleArgs,
): Promise<readonly Problem[]> {
  // If the first installation has failed, all arguments may still be corrected.
  if (old.neverRan) return [];
  // What the stored arguments omit is discovered with the desired SSH logins, since the stored logins may be another
  // operator's. The desired `service` is left out, so that the result has the service that is really installed.
  const discovered = await discoverEnsemble({ ...requireValidArgs(desired), service: undefined });
  return checkImmutableArguments(completeEnsembleArgs(storedArgs, discovered), desiredArgs);
}
