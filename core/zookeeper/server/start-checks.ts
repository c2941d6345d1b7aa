/**
 * Refuses to start the members of an ensemble in the two situations in which that would lose acknowledged writes, in whatever
 * order they start: a majority has lost its data, or the serving members have already formed an ensemble without the data.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import { advise, OR, repair, SAME_COMMAND, type Advice } from "../../engine/remedy";
import { formatZxid } from "../protocol/files/file-name";
import { maxZxid } from "../protocol/files/zxid-order";
import { listVersionDirs } from "./data/data-directory";
import { listServerNames, type Ensemble } from "./ensemble";
import { describeMissingData, hasAcknowledgedWrites, type MemberData } from "./member-data";

/**
 * Refuses to start members without data if a whole quorum may have lost its data: a write that only this quorum
 * acknowledged would silently be gone. Members that could not be observed count as having lost it.
 *
 * @param ensemble the whole ensemble
 * @param members the members that could be observed
 * @param expectedZxid a transaction that the ensemble is known to have reached
 */
export function checkNoEmptyMajority(
  ensemble: Ensemble,
  members: readonly MemberData[],
  expectedZxid?: bigint,
): Problem[] {
  const voterNames = listServerNames({ servers: [...ensemble.voters.servers, ...ensemble.lost] });
  const observedVoters = members.filter(({ name }) => voterNames.includes(name));
  const empty = observedVoters.filter((voter) => !hasAcknowledgedWrites(voter, expectedZxid));
  // Only the start of an empty member is refused, so unobserved members alone are no problem.
  if (empty.length === 0) return [];
  const observedNames = listServerNames({ servers: observedVoters });
  const unobserved = voterNames.filter((name) => !observedNames.includes(name));
  if (empty.length + unobserved.length < ensemble.quorum) return [];
  return [emptyMajorityProblem(ensemble, empty, unobserved)];
}

/**
 * Extends the advice of a problem of {@link checkNoEmptyMajority} with an alternative: to accept the loss.
 * @param offer says how to accept it
 */
export function addLossOffer(problem: Problem, offer: Advice): Problem {
  const ownAdvice: Advice = { fix: problem.fix, remedies: problem.remedies ?? [] };
  // `advise` joins the texts, and `OR` marks what follows as an alternative.
  const advice = advise`${ownAdvice} ${OR}If the data is lost, it can be given up. ${offer}`;
  return { ...problem, ...advice };
}

/**
 * Refuses to start a member whose files are ahead of the serving members. The serving members have then formed a new
 * ensemble without the data, and after enough elections they would overwrite the member's files when it joins.
 */
export function checkNoMemberAheadOfLeader(ensemble: Ensemble, members: readonly MemberData[]): Problem[] {
  const serving = members.filter(({ servingZxid }) => servingZxid !== undefined);
  if (serving.length === 0) return [];
  const leaderZxid = maxZxid(serving.map(({ servingZxid }) => servingZxid));
  const notServing = members.filter(({ servingZxid }) => servingZxid === undefined);
  const ahead = notServing.filter(({ fileZxid = 0n }) => fileZxid > leaderZxid);
  return ahead.map((member) => aheadOfLeaderProblem(ensemble, member, { serving, leaderZxid }));
}

const emptyMajorityProblem = defineProblem(
  "empty-majority",
  (ensemble: Ensemble, empty: readonly MemberData[], unobserved: readonly string[]) => {
    const suspects = [...empty.map(({ name }) => name), ...unobserved];
    const details = [
      ...empty.map((member) => `${member.name} ${describeMissingData(member)}`),
      ...unobserved.map((name) => `${name} could not be checked`),
    ];
    const voterCount = ensemble.voters.servers.length + ensemble.lost.length;
    // A group of this size shares a member with every quorum.
    const neededCount = voterCount - ensemble.quorum + 1;
    return {
      where: suspects.join(", "),
      message:
        `a majority of the members has no data (${details.join(", ")}). ` +
        `Unless ${neededCount} of the members have it, acknowledged writes may be lost.`,
      ...advise`They were not started. If a disk is not mounted or a host is down, ${repair(suspects, "fix that")} and run
        ${SAME_COMMAND} again.`,
    };
  },
);

const aheadOfLeaderProblem = defineProblem(
  "member-ahead-of-leader",
  (
    ensemble: Ensemble,
    { name, fileZxid = 0n }: MemberData,
    { serving, leaderZxid }: { readonly serving: readonly MemberData[]; readonly leaderZxid: bigint },
  ) => {
    const servingNames = serving.map((member) => member.name).join(", ");
    const directories = listVersionDirs(ensemble).join(" and ");
    return {
      where: name,
      message:
        `this member has data up to at least zxid ${formatZxid(fileZxid)}, while ${servingNames} serve at ` +
        `${formatZxid(leaderZxid)} and so have started without it.`,
      fix:
        `Nothing was changed. Decide whose data to keep. To keep that of ${name}, stop ${servingNames} and rename ${directories} ` +
        `there. Otherwise stop ${name} and rename them there. Then run pulumi up --refresh.`,
    };
  },
);
