/**
 * Checks that an ensemble still serves the data that it has acknowledged. The final verification and `status` report
 * these problems. While an ensemble has such a problem, it is not copied, and the other ensemble is neither given up nor deleted.
 */
import { askEach, assumeIfUnknown } from "../../engine/ask";
import type { Loss } from "../../engine/consent";
import { defineProblem, type Problem } from "../../engine/errors";
import { advise, UP_WITH_REFRESH } from "../../engine/remedy";
import { reportUnknown } from "../../engine/unknown-answers";
import { formatZxid } from "../protocol/files/file-name";
import { findHighestZxid, hasLeader } from "../protocol/srvr";
import { listServerFiles, listVersionDirs } from "../server/data/data-directory";
import { formatServers, type Ensemble, type ServerStatus } from "../server/ensemble";
import { servesOtherTree, type DataBaseline } from "../server/lineage";
import { checkNoMemberAheadOfLeader, toMemberData, type MemberData } from "../server/member-data";

interface DataVerdict {
  /** The proven losses. */
  readonly losses: Problem[];
  /** The hosts whose unreadable files may hide a loss. */
  readonly unobserved?: Problem[];
}

/**
 * Compares the serving servers with the baseline, which is what the journal knows the ensemble to have held.
 * Reports nothing if no server serves. A rollback then judges the files itself, when it chooses the server to copy from.
 */
export async function checkDataIntact(
  ensemble: Ensemble,
  statuses: readonly ServerStatus[],
  baseline: DataBaseline,
): Promise<DataVerdict> {
  const serving = statuses.filter(hasLeader);
  const zxid = findHighestZxid(serving);
  if (zxid === undefined) return { losses: [] };
  const acknowledgedZxid = baseline.zxid ?? 0n;
  if (zxid < acknowledgedZxid) {
    const found = `at zxid ${formatZxid(zxid)}, although it had acknowledged ${formatZxid(acknowledgedZxid)}`;
    return { losses: [writesMissingProblem(ensemble, serving, found)] };
  }

  // One of the losses that `checkVoterFiles` finds needs a seed, and the other a member that does not serve.
  const doAllServe = serving.length === statuses.length;
  const canFilesShowLoss = baseline.seed !== undefined || !doAllServe;
  return canFilesShowLoss ? checkVoterFiles(ensemble, statuses, baseline) : { losses: [] };
}

/**
 * Looks for the two losses that the serving zxid cannot show:
 * - A quorum has restarted empty, so its tree does not descend from the seed, the snapshot that a move gave the ensemble.
 *   Every election raises the zxid, so such an ensemble soon passes the baseline.
 * - A member that does not serve has later data than the leader.
 */
async function checkVoterFiles(
  ensemble: Ensemble,
  statuses: readonly ServerStatus[],
  baseline: DataBaseline,
): Promise<DataVerdict> {
  const serving = statuses.filter(hasLeader);
  const voters = statuses.filter(({ server }) => !server.observer);
  const answers = await askEach(voters, observeFiles);
  const voterFiles = answers.map(([, files]) => assumeIfUnknown(files, undefined));
  if (servesOtherTree(voterFiles, ensemble.quorum, baseline))
    return { losses: [writesMissingProblem(ensemble, serving, "a tree that began empty after the move")] };

  const members = voterFiles
    .filter((files) => files !== undefined)
    .map((files) => toMemberData(files.name, files));
  // `servesOtherTree` requires a given number of voters to have restarted empty. Here that is every voter that was read.
  const isEveryReadVoterEmptied = servesOtherTree(voterFiles, members.length, baseline);
  const mayUnreadHostHideLoss = members.length === 0 || isEveryReadVoterEmptied;
  const unobserved = mayUnreadHostHideLoss ? reportUnknown(answers, "its data files") : [];
  return { losses: await checkNoMemberAheadWithRetry(ensemble, members), unobserved };
}

/** Whether the problem of {@link checkDataIntact} is one that the user can accept. */
export function areWritesMissing(problem: Problem): boolean {
  return writesMissingProblem.matches(problem);
}

/**
 * Describes the loss of an ensemble that serves without its baseline. Accepting it records a new baseline.
 * @param run see {@link Loss.run}
 */
export function describeMissingWrites(
  { side }: Ensemble,
  { zxid, seed }: DataBaseline,
  run: string | undefined,
): Loss {
  const outcome = "with what it serves now, and the missing writes would no longer be reported";
  return {
    kind: "missing-writes",
    continues: side,
    run,
    hosts: [],
    zxid,
    evidence: seed?.zxid.toString(),
    outcome,
  };
}

/** @returns undefined if the host is unreachable, or if a move has stopped the server and keeps it from starting */
async function observeFiles({ name, server, answer }: ServerStatus) {
  if (!answer) return undefined;
  // The files of such a server are left from an earlier move.
  if (!hasLeader({ answer }) && (await server.isDisabled())) return undefined;
  const files = await listServerFiles(server.host, server.ensemble);
  return { name, answer, ...files, nodeCount: answer.kind === "serving" ? answer.nodeCount : undefined };
}

/** A member that was joining may have files newer than the leader's earlier answer, so the leader is asked again. */
async function checkNoMemberAheadWithRetry(
  ensemble: Ensemble,
  members: readonly MemberData[],
): Promise<Problem[]> {
  if (checkNoMemberAheadOfLeader(ensemble, members).length === 0) return [];
  const latest = findHighestZxid(await ensemble.status({ quick: true }));
  return checkNoMemberAheadOfLeader(
    ensemble,
    members.map((member) =>
      member.servingZxid === undefined ? member : { ...member, servingZxid: latest ?? member.servingZxid },
    ),
  );
}

const writesMissingProblem = defineProblem(
  "acknowledged-writes-missing",
  (ensemble: Ensemble, serving: readonly ServerStatus[], found: string) => ({
    where: formatServers({ servers: serving }),
    message: `the ${ensemble.side} is serving ${found}.`,
    ...advise`These servers have lost data. Stop ZooKeeper on them, rename ${listVersionDirs(ensemble).join(" and ")}
      there, and restore their files if you can. Then run ${UP_WITH_REFRESH}, which says what the surviving copies hold.`,
  }),
);
