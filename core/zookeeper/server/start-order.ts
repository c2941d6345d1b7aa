/**
 * Decides in which order the members of a stopped ensemble are started, so that those which have lost their data cannot decide
 * the election.
 *
 * An election picks the highest zxid among the participating servers, and a server participates only once it has loaded its data.
 * Empty members therefore win if they form a quorum by themselves, and then serve an empty tree. A single empty member is enough
 * to elect an outdated member while the most advanced member is still loading. Hence the order:
 *
 * 1. Members without data that are running are stopped, unless there is a leader already.
 * 2. The members with data start together, and elect the leader.
 * 3. The members without data join one at a time.
 *
 * A plan turns this into stages, and `restart-member.ts` follows it directly.
 *
 * @see org.apache.zookeeper.server.quorum.FastLeaderElection, ZOOKEEPER-261
 */
import { maxZxid } from "../protocol/files/zxid-order";
import { listServerNames, type Ensemble } from "./ensemble";
import { hasAcknowledgedWrites, type MemberData } from "./member-data";

export interface StartOrder {
  /** The members that have a transaction log or serve. If there are none, the members with the newest snapshot. */
  readonly first: readonly MemberData[];
  /** The others, which count as members without data. Those with newer files come first. */
  readonly later: readonly MemberData[];
}

export function computeStartOrder(members: readonly MemberData[]): StartOrder {
  const withData = members.filter((member) => hasAcknowledgedWrites(member));
  const first = withData.length > 0 ? withData : selectWithNewestSnapshot(members);
  const others = members.filter((member) => !first.includes(member));
  return { first, later: others.toSorted(compareNewestFilesFirst) };
}

/**
 * A member whose snapshot is of a later epoch would refuse a leader that was elected without it. So it must start first, even if
 * that snapshot is empty. If nobody has a snapshot, all members start together.
 */
function selectWithNewestSnapshot(members: readonly MemberData[]): readonly MemberData[] {
  const withSnapshot = members.filter(({ fileZxid }) => fileZxid !== undefined);
  if (withSnapshot.length === 0) return members;
  const highestZxid = maxZxid(withSnapshot.map(({ fileZxid }) => fileZxid));
  return withSnapshot.filter(({ fileZxid }) => fileZxid === highestZxid);
}

function compareNewestFilesFirst(a: MemberData, b: MemberData): number {
  const withoutFiles = -1n;
  return Number((b.fileZxid ?? withoutFiles) - (a.fileZxid ?? withoutFiles));
}

/** Step 1: lists the members that must be stopped, so that they do not vote in the coming election. */
export function listMembersToStopFirst({ first, later }: StartOrder): MemberData[] {
  const hasLeader = first.some(({ servingZxid }) => servingZxid !== undefined);
  return hasLeader ? [] : later.filter(({ isRunning }) => isRunning);
}

interface LateJoiner {
  readonly name: string;
  /**
   * The members that were started earlier, and that must all have joined a leader before this member starts. Absent if they are
   * too few to elect one.
   */
  readonly membersToAwait?: Ensemble;
}

/** Step 3: lists the members that join one at a time, in order. */
export function listLateJoiners(ensemble: Ensemble, { first, later }: StartOrder): LateJoiner[] {
  return later.map(({ name }, index) => {
    const earlierMembers = [...first, ...later.slice(0, index)];
    const started = ensemble.selectServers(listServerNames({ servers: earlierMembers }));
    const canElectLeader = started.voters.servers.length >= ensemble.quorum;
    return { name, membersToAwait: canElectLeader ? started : undefined };
  });
}
