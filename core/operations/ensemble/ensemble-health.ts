/** The part of a managed ensemble's status that shows its quorum, its leader, and each member's mode and lag. Pure. */
import type { Row } from "../../report/model";
import { formatMode, type ServingVerification } from "../../zookeeper/observation/verify-serving";
import { getZxidCounter } from "../../zookeeper/protocol/files/zxid-order";
import { findHighestZxid, isLeader } from "../../zookeeper/protocol/srvr";
import type { Ensemble, ServerStatus } from "../../zookeeper/server/ensemble";

export interface EnsembleHealth {
  /** How many members serve clients, how many must, and how many there are. */
  readonly quorum: { readonly serving: number; readonly needed: number; readonly members: number };
  readonly leader?: string;
  readonly members: Readonly<Record<string, MemberStatus>>;
  /** How the hosts differ from the arguments, one line each. */
  readonly drift: readonly string[];
}

interface MemberStatus {
  /** `leader`, `follower`, `stopped`, `no quorum`, `unreachable`, … */
  readonly mode: string;
  /** Absent unless the server is serving. */
  readonly version?: string;
  /** How many committed transactions the server has not applied yet. Absent unless it is serving. */
  readonly lagTxns?: number;
}

/**
 * The servers are asked twice. A member's lag is how far its later answer is behind the highest zxid among the first answers, so
 * that writes during the observation do not count as lag.
 */
interface TwoAnswers {
  readonly firstAnswers: ServingVerification["servers"];
  readonly laterAnswers: readonly ServerStatus[];
}

export function summarizeMembers(
  ensemble: Ensemble,
  { firstAnswers, laterAnswers }: TwoAnswers,
): Omit<EnsembleHealth, "drift"> {
  const leaderZxid = findHighestZxid(firstAnswers) ?? 0n;
  return {
    quorum: {
      serving: firstAnswers.filter(({ isOpen }) => isOpen).length,
      needed: ensemble.quorum,
      members: laterAnswers.length,
    },
    leader: laterAnswers.find(isLeader)?.name,
    members: Object.fromEntries(
      laterAnswers.map((status) => [status.name, toMemberStatus(status, leaderZxid)]),
    ),
  };
}

function toMemberStatus(status: ServerStatus, leaderZxid: bigint): MemberStatus {
  const { answer } = status;
  if (answer?.kind !== "serving") return { mode: formatMode(status) };
  return { mode: answer.mode, version: answer.version, lagTxns: countLag(answer.zxid, leaderZxid) };
}

/**
 * A follower reports a zxid of the previous epoch until the new leader has committed something, which makes the difference huge.
 * The lag is therefore capped at the number of transactions in the leader's epoch.
 */
function countLag(zxid: bigint, leaderZxid: bigint): number {
  if (zxid >= leaderZxid) return 0;
  return Math.min(Number(leaderZxid - zxid), Number(getZxidCounter(leaderZxid)));
}

export function formatEnsembleRows({ quorum, leader, members }: EnsembleHealth): Row[] {
  return [
    ["Quorum", `${quorum.serving} of ${quorum.members} members serve; ${quorum.needed} needed`],
    ["Leader", leader ?? "none"],
    ...Object.entries(members).map(([name, member]) => formatMemberRow(name, member)),
  ];
}

function formatMemberRow(name: string, { mode, version, lagTxns }: MemberStatus): Row {
  if (version === undefined) return ["Member", `${name} ${mode}`];
  return ["Member", `${name} ${mode}, ${version}, lag ${lagTxns} transactions`];
}
