/**
 * Asks for the operator's consent before a managed ensemble that has lost its majority restarts with the data that is left. The first
 * `pulumi up` is refused, and prints a token. The operator puts that token into `acceptLoss`, and the second `pulumi up` goes ahead.
 *
 * Nothing is stored in between: the token is a hash of the loss's _identity_. So the identity must come out the same for as long as
 * the situation lasts, even if the restart is interrupted and repeated. And it must differ for any later loss, which a token that was
 * left in the configuration must not accept.
 *
 * A _lost_ host is a member that the operator has removed from `hosts`, and that cannot be reached.
 */
import { listHostNames } from "../../arguments/hosts";
import type { Loss } from "../../engine/consent";
import { defineProblem, Refusal, type Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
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
import { readRuns } from "./read-runs";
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

/** Returns the fields that are hashed into the token. */
async function identifyLoss(
  { runtime, roster, options }: EnsembleObservation,
  cause: MajorityLossCause,
  remaining: RemainingData,
): Promise<Omit<Loss, "outcome">> {
  const { zxid, donors } = selectDataForToken(cause, remaining);
  // An interrupted restart may already have dropped the lost hosts from zoo.cfg, so they are also taken from that restart's record.
  const lostEarlier = cause.kind === "interrupted" ? (cause.earlier.lost ?? []) : [];
  // Every recovery ends with a finished change, so the id of the last such change tells this loss from an earlier loss.
  const lastChange = (await readRuns(runtime)).findLast(isFinishedChange);
  // If all hosts were rebuilt, the journal with that id is gone. The `acceptLoss` of the last update, from Pulumi's state, stands in.
  const earlierTokens = lastChange ? undefined : options.previousLossTokens;
  return {
    kind: "lost-majority",
    // A managed ensemble is always called the target, even if it stands alone.
    continues: "target",
    run: lastChange?.id,
    hosts: [...new Set([...roster.lost, ...lostEarlier])],
    zxid: BigInt(zxid),
    // `evidence` takes any further values that are to be hashed.
    evidence: [donors, earlierTokens],
  };
}

/**
 * If the survivors still have everything that an interrupted restart was going to use, the loss is the same as it was then. The
 * data of that restart is then hashed, so that the token which the operator has already set stays valid.
 */
function selectDataForToken(
  cause: MajorityLossCause,
  remaining: RemainingData,
): Pick<RemainingData, "zxid" | "donors"> {
  if (cause.kind !== "interrupted") return remaining;
  const { earlier } = cause;
  // The restore of a backup needs no token, so there is none to keep valid.
  if (isRestoreOfBackup(earlier)) return remaining;
  const isNothingMoreLost = BigInt(remaining.zxid) >= BigInt(earlier.zxid);
  return isNothingMoreLost ? earlier : remaining;
}

/** A restart on older data takes that data either from survivors, or from the backup whose id is in `restores`. */
function isRestoreOfBackup({ restores }: OlderData): boolean {
  return Boolean(restores);
}

function isFinishedChange({ plan, outcome }: Run): boolean {
  return plan.operation.kind === "install" && outcome === "done";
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

const deadMajorityProblem = defineProblem("dead-majority", (lost: readonly string[], offer: Advice) => ({
  where: lost.join(", "),
  message:
    "these members are unreachable, and the others are too few for a quorum. " +
    "The last acknowledged writes may exist only on the unreachable members.",
  ...advise`Undo your change to ${revertSetting("hosts")}, bring ${repair(lost, "one of these members")} back, and run ${SAME_COMMAND} again. ${OR}If they are gone
      for good, you can restart the ensemble without them, and lose any writes that only they have. ${offer}`,
}));

/** A restart on older data was interrupted, and the operator has since removed the setting that had asked for it. */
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
