/**
 * Asks for the operator's consent before a managed ensemble that has lost its majority restarts with the data that is left.
 *
 * The token in `acceptLoss` is a hash of the {@link Loss} that this file builds. So the loss must come out the same for as long as
 * the situation lasts, even after an interrupted restart, and must differ from any later loss.
 */
import { listHostNames } from "../../arguments/hosts";
import type { Loss } from "../../engine/consent";
import { defineProblem, Refusal, type Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import { advise, OR, repair, restore, SAME_COMMAND, UP, type Advice } from "../../engine/remedy";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { offerEmptyMajority } from "../../zookeeper/server/member-data";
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
  const loss = await describeMajorityLoss(observation, cause, remaining);
  if (runtime.consent.accepts(loss)) return loss;
  throw new Refusal([toConsentProblem(roster, cause, runtime.consent.offer(loss))]);
}

async function describeMajorityLoss(
  { runtime, roster, options }: EnsembleObservation,
  cause: MajorityLossCause,
  remaining: RemainingData,
): Promise<Loss> {
  const { zxid, donors } = selectDataForToken(cause, remaining);
  const lostEarlier = cause.kind === "interrupted" ? (cause.earlier.lost ?? []) : [];
  // The id of the last finished change tells this loss from an earlier loss. If all hosts were rebuilt, the journal with that id
  // is gone, and the tokens in Pulumi's state take its place.
  const lastChange = (await readRuns(runtime)).findLast(isFinishedChange);
  const earlierTokens = lastChange ? undefined : options.storedTokens;
  return {
    kind: "lost-majority",
    // A managed ensemble is always called the target, even if it stands alone.
    continues: "target",
    run: lastChange?.id,
    hosts: [...new Set([...roster.lost, ...lostEarlier])],
    zxid: BigInt(zxid),
    evidence: [donors, earlierTokens],
    outcome: describeOutcome(remaining, roster.lost),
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
  if (earlier.restores) return remaining;
  return BigInt(remaining.zxid) >= BigInt(earlier.zxid) ? earlier : remaining;
}

function isFinishedChange({ plan, outcome }: Run): boolean {
  return plan.operation.kind === "install" && outcome === "done";
}

function describeOutcome({ description }: RemainingData, lostHosts: readonly string[]): string {
  if (lostHosts.length === 0) return `with ${description}`;
  return `with ${description}, and you vouch that ${lostHosts.join(", ")} are switched off, and stay off`;
}

function toConsentProblem(roster: Roster, cause: MajorityLossCause, offer: Advice): Problem {
  switch (cause.kind) {
    case "dead majority":
      return deadMajorityProblem(roster.lost, offer);
    case "empty majority":
      return offerEmptyMajority(cause.problem, offer);
    case "interrupted":
      return restartUnfinishedProblem(selectMembers(roster.args, roster.wanted), cause.earlier, offer);
  }
}

const deadMajorityProblem = defineProblem("dead-majority", (lost: readonly string[], offer: Advice) => ({
  where: lost.join(", "),
  message:
    "these members are unreachable, and the others are too few for a quorum. " +
    "The last acknowledged writes may exist only on the unreachable members.",
  ...advise`Undo your change to ${restore("hosts")}, bring ${repair(lost, "one of these members")} back, and run ${SAME_COMMAND} again. ${OR}If they are gone
      for good, you can restart the ensemble without them, and lose any writes that only they have. ${offer}`,
}));

export const restartUnfinishedProblem = defineProblem(
  "older-data-unfinished",
  ({ hosts }: EnsembleArgs, { restores }: OlderData, offer: Advice) => {
    const finish = advise`the interrupted operation with the data that is left. ${offer}`;
    const advice = restores
      ? advise`Put ${restore("restoreFrom")} back, and run ${UP}. ${OR}Or finish ${finish}`
      : advise`Finish ${finish}`;
    return {
      where: listHostNames(hosts).join(", "),
      message:
        `an interrupted ${restores ? "restore" : "recovery from a lost majority"} has stopped and disabled these servers, ` +
        "and the setting that asked for it (restoreFrom or acceptLoss) is gone.",
      ...advice,
    };
  },
);
