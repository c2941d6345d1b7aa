/**
 * Asks for the operator's consent before a managed ensemble that has lost its majority restarts with the data that is left. The first
 * `pulumi up` is refused, and prints a token. The operator puts that token into `acceptLoss`, and the second `pulumi up` goes ahead.
 *
 * Nothing is stored in between: the token is a hash of three facts about the loss.
 *
 * | fact                  | why it stays the same if the restart is interrupted and repeated                          |
 * | --------------------- | ----------------------------------------------------------------------------------------- |
 * | the data that is left | it is taken from the journal's record of the interrupted restart, unless more is lost now |
 * | the lost hosts        | that record has them too, even if zoo.cfg no longer does                                  |
 * | the _occasion_        | it is the last finished change, and an interrupted restart has not finished               |
 *
 * Every recovery ends with a finished change. So a later loss has another occasion, and a token that was left in the configuration
 * does not accept it. A _lost_ host is a member that the operator has removed from `hosts`, and that cannot be reached.
 */
import { listHostNames } from "../../arguments/hosts";
import type { Loss } from "../../engine/consent";
import { defineProblem, Refusal, type Problem } from "../../engine/errors";
import {
  advise,
  OR,
  repair,
  restore as revertSetting,
  SAME_COMMAND,
  UP,
  type Advice,
} from "../../engine/remedy";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { addLossOffer } from "../../zookeeper/server/start-checks";
import { selectMembers, type Roster } from "../../zookeeper/steps/install/roster";
import type { OlderData } from "../../zookeeper/steps/older-data/older-data";
import type { EnsembleObservation } from "./observe-hosts";
import { findLastFinishedChange, readRuns } from "./read-runs";
import type { MajorityLossCause } from "./restart-cause";

/** The data with which the ensemble would continue. */
interface RemainingData {
  /** Its last transaction. */
  readonly zxid: string;
  /** The surviving servers from whose files it is taken. */
  readonly donors: readonly string[];
  /** Completes the sentence "The target would continue with …". */
  readonly description: string;
}

export const EMPTY_TREE: RemainingData = { zxid: "0", donors: [], description: "an EMPTY tree" };

/** @throws Refusal that offers the token, unless `acceptLoss` has it */
export async function requireMajorityLossAccepted(
  observation: EnsembleObservation,
  cause: MajorityLossCause,
  remaining: RemainingData,
): Promise<Loss> {
  const { runtime, roster } = observation;
  const identity = await identifyLoss(observation, cause, remaining);
  // The outcome is only shown, and not hashed. So it always describes the present state.
  const loss = { ...identity, outcome: describeOutcome(remaining, roster.lost) };
  if (runtime.consent.accepts(loss)) return loss;
  throw new Refusal([toConsentProblem(roster, cause, runtime.consent.offer(loss))]);
}

/** Puts the three facts into the fields that every kind of loss has, all of which are hashed into the token. */
async function identifyLoss(
  observation: EnsembleObservation,
  cause: MajorityLossCause,
  remaining: RemainingData,
): Promise<Omit<Loss, "outcome">> {
  const interruptedRestart = cause.kind === "interrupted" ? cause.earlier : undefined;
  const { zxid, donors } = selectDataForToken(remaining, interruptedRestart);
  const { lastChangeId, tokensOfLastUpdate } = await identifyOccasion(observation);
  return {
    kind: "lost-majority",
    // A managed ensemble is always called the target, even if it stands alone.
    continues: "target",
    run: lastChangeId,
    hosts: listLostHosts(observation.roster, interruptedRestart),
    zxid: BigInt(zxid),
    // `evidence` takes the values that have no field of their own.
    evidence: [donors, tokensOfLastUpdate],
  };
}

/** Selects the data of the interrupted restart if the token that the operator has set for that restart should stay valid. */
function selectDataForToken(
  remaining: RemainingData,
  interruptedRestart: OlderData | undefined,
): Pick<RemainingData, "zxid" | "donors"> {
  // The token of a restore names the backup, and so never accepts the data that is left.
  if (!interruptedRestart || isRestoreOfBackup(interruptedRestart)) return remaining;
  const isMoreLostNow = BigInt(remaining.zxid) < BigInt(interruptedRestart.zxid);
  return isMoreLostNow ? remaining : interruptedRestart;
}

/**
 * If all hosts were rebuilt, the journal is gone, and the last finished change with it. The `acceptLoss` that Pulumi's state has from
 * the last update then tells two losses apart: at the second loss it has the token of the first, which it did not have at the first.
 */
async function identifyOccasion({
  runtime,
  options,
}: EnsembleObservation): Promise<{ readonly lastChangeId?: string; readonly tokensOfLastUpdate?: unknown }> {
  const lastChange = findLastFinishedChange(await readRuns(runtime));
  return lastChange ? { lastChangeId: lastChange.id } : { tokensOfLastUpdate: options.previousLossTokens };
}

function listLostHosts(roster: Roster, interruptedRestart: OlderData | undefined): string[] {
  const lostEarlier = interruptedRestart?.lost ?? [];
  return [...new Set([...roster.lost, ...lostEarlier])];
}

/** A restart on older data takes that data either from survivors, or from the backup whose id is in `restores`. */
function isRestoreOfBackup({ restores }: OlderData): boolean {
  return Boolean(restores);
}

function describeOutcome({ description }: RemainingData, lostHosts: readonly string[]): string {
  if (lostHosts.length === 0) return `with ${description}`;
  return `with ${description}, and you vouch that ${lostHosts.join(", ")} are switched off, and stay off`;
}

/** @param offer the sentences that describe the loss, and give the command which sets its token */
function toConsentProblem(roster: Roster, cause: MajorityLossCause, offer: Advice): Problem {
  switch (cause.kind) {
    case "dead majority":
      return deadMajorityProblem(roster.lost, offer);
    case "empty majority":
      return addLossOffer(cause.problem, offer);
    case "interrupted":
      return restartUnfinishedProblem(selectMembers(roster.args, roster.wanted), cause.earlier, offer);
  }
}

// In an `advise` template, `revertSetting`, `repair` and `UP` print a setting, some words or a command, and also record that action, so
// that tests can carry out the advice. `OR` prints nothing, and marks where an alternative begins.

const deadMajorityProblem = defineProblem("dead-majority", (lost: readonly string[], offer: Advice) => ({
  where: lost.join(", "),
  message:
    "these members are unreachable, and the others are too few for a quorum. " +
    "The last acknowledged writes may exist only on the unreachable members.",
  ...advise`Undo your change to ${revertSetting("hosts")}, bring ${repair(lost, "one of these members")} back, and run ${SAME_COMMAND} again.
    ${OR}If they are gone for good, you can restart the ensemble without them, and lose any writes that only they have. ${offer}`,
}));

/**
 * A restart on older data was interrupted, and no token accepts its loss. The message names the usual reason, that the operator has
 * removed the setting. The problem is also raised if more data was lost since, so that the earlier token no longer fits.
 */
export const restartUnfinishedProblem = defineProblem(
  "older-data-unfinished",
  ({ hosts }: EnsembleArgs, interrupted: OlderData, offer: Advice) => ({
    where: listHostNames(hosts).join(", "),
    message:
      `an interrupted ${isRestoreOfBackup(interrupted) ? "restore" : "recovery from a lost majority"} has stopped and disabled these servers, ` +
      "and the setting that asked for it (restoreFrom or acceptLoss) is gone.",
    ...adviseFinishing(interrupted, offer),
  }),
);

function adviseFinishing(interrupted: OlderData, offer: Advice): Advice {
  if (!isRestoreOfBackup(interrupted))
    return advise`Finish the interrupted operation with the data that is left. ${offer}`;
  return advise`Put ${revertSetting("restoreFrom")} back, and run ${UP}.
    ${OR}Or finish the interrupted operation with the data that is left. ${offer}`;
}
