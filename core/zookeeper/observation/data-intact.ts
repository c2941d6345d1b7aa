/**
 * Checks that an ensemble still serves the data that it has acknowledged. The final verification and `status` report
 * these problems. While an ensemble has such a problem, it is not copied, and the other ensemble is neither given up nor deleted.
 *
 * The ensemble is compared with its *baseline*, which is what the journal knows it to have held: the last acknowledged zxid,
 * and the seed if a move gave it one. There are three kinds of loss:
 *
 * | loss                                                        | shown by                   | possible only if         |
 * | ----------------------------------------------------------- | -------------------------- | ------------------------ |
 * | 1. The ensemble serves at a lower zxid than the baseline's  | `srvr`                     |                          |
 * | 2. A quorum has restarted empty, and has begun a new tree   | voters' files and the seed | the baseline has a seed  |
 * | 3. A member that is out of the quorum has later data        | voters' files              | a member does not serve  |
 *
 * The zxid cannot reveal the second loss, because every election raises it, so an emptied ensemble soon passes the baseline.
 */
import { askEach, assumeIfUnknown } from "../../engine/ask";
import type { Loss } from "../../engine/consent";
import { defineProblem, type Problem } from "../../engine/errors";
import { advise, UP_WITH_REFRESH } from "../../engine/remedy";
import { reportUnknown } from "../../engine/unknown-answers";
import { formatZxid } from "../protocol/files/file-name";
import { findHighestZxid, hasLeader, type SrvrAnswer } from "../protocol/srvr";
import { listServerFiles, listVersionDirs } from "../server/data/data-directory";
import { formatServers, type Ensemble, type ServerStatus } from "../server/ensemble";
import { servesOtherTree, type DataBaseline, type VoterFiles } from "../server/lineage";
import { toMemberData, type MemberData } from "../server/member-data";
import { checkNoMemberAheadOfLeader } from "../server/start-checks";

interface DataVerdict {
  /** The proven losses. */
  readonly losses: Problem[];
  /** The hosts whose unreadable files may hide a loss. */
  readonly unobserved?: Problem[];
}

/** Reports nothing if no server serves. A rollback then judges the files itself, when it chooses the server to copy from. */
export async function checkDataIntact(
  ensemble: Ensemble,
  statuses: readonly ServerStatus[],
  baseline: DataBaseline,
): Promise<DataVerdict> {
  const serving = statuses.filter(hasLeader);
  const servedZxid = findHighestZxid(serving);
  if (servedZxid === undefined) return { losses: [] };

  // Loss 1.
  const acknowledgedZxid = baseline.zxid ?? 0n;
  if (servedZxid < acknowledgedZxid) {
    const found = `at zxid ${formatZxid(servedZxid)}, although it had acknowledged ${formatZxid(acknowledgedZxid)}`;
    return { losses: [writesMissingProblem(ensemble, serving, found)] };
  }

  // The files are read only if loss 2 or 3 is possible.
  const hasSeed = baseline.seed !== undefined;
  const doAllServe = serving.length === statuses.length;
  if (!hasSeed && doAllServe) return { losses: [] };
  const voterStatuses = statuses.filter(({ server }) => !server.observer);
  const answers = await askEach(voterStatuses, observeVoter);
  const voters = answers.map(([, voter]) => assumeIfUnknown(voter, undefined));

  // Loss 2.
  if (servesOtherTree(voters, ensemble.quorum, baseline))
    return { losses: [writesMissingProblem(ensemble, serving, "a tree that began empty after the move")] };
  const unobserved = doReadVotersVouchForData(voters, baseline)
    ? []
    : reportUnknown(answers, "its data files");

  // Loss 3.
  return { losses: await checkNoMemberAhead(ensemble, voters), unobserved };
}

/** A voter's snapshots and logs, with its answer to `srvr`. */
interface ObservedVoter extends VoterFiles {
  readonly name: string;
  readonly answer: SrvrAnswer;
}

/** One item for each voter of the ensemble, which is undefined if the voter's files were not read. */
type Voters = readonly (ObservedVoter | undefined)[];

/** @returns undefined if the host is unreachable, or if the server is disabled, whose files are left from an earlier move */
async function observeVoter({ name, server, answer }: ServerStatus): Promise<ObservedVoter | undefined> {
  if (!answer) return undefined;
  if (!hasLeader({ answer }) && (await server.isDisabled())) return undefined;
  const files = await listServerFiles(server.host, server.ensemble);
  return { name, answer, ...files, nodeCount: answer.kind === "serving" ? answer.nodeCount : undefined };
}

/**
 * A voter whose files cannot be read is tolerated as long as the other voters speak for the data. They do not if none was read.
 * Nor do they if all of them have restarted empty and serve a new tree: they are too few to prove loss 2, but the unread voters
 * may complete that quorum.
 */
function doReadVotersVouchForData(voters: Voters, baseline: DataBaseline): boolean {
  const readCount = voters.filter((voter) => voter !== undefined).length;
  if (readCount === 0) return false;
  // The second argument is the number of voters that must have restarted empty.
  const haveAllRestartedEmpty = servesOtherTree(voters, readCount, baseline);
  return !haveAllRestartedEmpty;
}

/**
 * The serving members gave their zxids before the files were read. A member that was joining meanwhile can have newer files
 * without any loss. So a problem is reported only if it persists after the serving members have been asked again.
 */
async function checkNoMemberAhead(ensemble: Ensemble, voters: Voters): Promise<Problem[]> {
  const members = voters
    .filter((voter) => voter !== undefined)
    .map((voter) => toMemberData(voter.name, voter));
  if (checkNoMemberAheadOfLeader(ensemble, members).length === 0) return [];

  const latestZxid = findHighestZxid(await ensemble.status({ quick: true }));
  const updatedMembers = members.map((member) => updateServingZxid(member, latestZxid));
  return checkNoMemberAheadOfLeader(ensemble, updatedMembers);
}

/** Gives a serving member the ensemble's latest zxid, if that is known. */
function updateServingZxid(member: MemberData, latestZxid: bigint | undefined): MemberData {
  if (member.servingZxid === undefined || latestZxid === undefined) return member;
  return { ...member, servingZxid: latestZxid };
}

/** The problem of the losses 1 and 2. */
const writesMissingProblem = defineProblem(
  "acknowledged-writes-missing",
  (ensemble: Ensemble, serving: readonly ServerStatus[], found: string) => ({
    where: formatServers({ servers: serving }),
    message: `the ${ensemble.side} is serving ${found}.`,
    ...advise`These servers have lost data. Stop ZooKeeper on them, rename ${listVersionDirs(ensemble).join(" and ")}
      there, and restore their files if you can. Then run ${UP_WITH_REFRESH}, which says what the surviving copies hold.`,
  }),
);

/** Whether the problem reports loss 1 or 2. The operator can consent to these losses, but not to loss 3. */
export function areWritesMissing(problem: Problem): boolean {
  return writesMissingProblem.matches(problem);
}

/**
 * Describes loss 1 or 2 for the operator's consent, after which a new baseline is recorded. All fields but `outcome` are hashed
 * into the consent's token, so the token is valid only for this side, this move and this baseline.
 *
 * @param lastMoveId the id of the last finished move, if there is one
 */
export function describeMissingWrites(
  { side }: Ensemble,
  baseline: DataBaseline,
  lastMoveId: string | undefined,
): Loss {
  return {
    kind: "missing-writes",
    continues: side,
    run: lastMoveId,
    hosts: [],
    zxid: baseline.zxid,
    evidence: baseline.seed?.zxid.toString(),
    // The operator reads: "The target would continue with what it serves now, and …".
    outcome: "with what it serves now, and the missing writes would no longer be reported",
  };
}
