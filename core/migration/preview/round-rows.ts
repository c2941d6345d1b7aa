/**
 * Words one round of a change to a managed ensemble for the preview: which servers are removed, added and restarted, in their
 * order. A change of the members takes several rounds (`zookeeper/steps/install/rounds.ts`). Pure.
 */
import type { Row } from "../../report/model";
import { assignServerIds, getHostAddress } from "../../zookeeper/config/args";
import { hasTransactions } from "../../zookeeper/server/member-data";
import { isServing } from "../../zookeeper/steps/install/drift";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import { selectMembers, type Roster } from "../../zookeeper/steps/install/roster";
import type { Round } from "../../zookeeper/steps/install/rounds";
import { listRollingRestarts } from "../../zookeeper/steps/install/select-restarts";

const JOINT_RESTART_TEXT =
  "together, to stop counting the dead member's vote. Clients cannot read or write until they are back";

const OLDER_DATA_RESTART_TEXT =
  "together, on older data in a new epoch. Their present data is kept in version-2.aside-…";

interface PlannedChange {
  /** The servers as they are before the first round. */
  readonly servers: readonly ServerState[];
  readonly rounds: readonly Round[];
  /** Why stopped servers must stay stopped. Absent if they are started. */
  readonly reasonToStayStopped?: string;
}

/**
 * Returns the rows of one round, in the order in which its actions happen.
 * @param roster the ensemble's members, including those that leave and those that are lost (dead for good)
 */
export function describeRound(roster: Roster, change: PlannedChange, round: Round): Row[] {
  const removals = round.removed.map((name) => describeRemoval(roster, name));
  const additions = round.added.map((name): Row => ["Add", formatMember(roster, name)]);
  // An offline round starts no server, because the ensemble's data is out of date.
  if (round.isOffline) return [...describeStops(listLiveServers(change, round)), ...removals, ...additions];
  if (round.olderData)
    return [...removals, ...additions, ["Restart", `${round.live.join(", ")}: ${OLDER_DATA_RESTART_TEXT}`]];

  const preparations = round === change.rounds[0] ? describePreparations(roster, change, round) : [];
  const restarts = describeAdditionsAndRestarts(roster, change, round);
  // A member that leaves is normally stopped before the others restart. With `stopsLate`, it is stopped after them.
  const actions = round.stopsLate ? [...restarts, ...removals] : [...removals, ...restarts];
  return [...preparations, ...actions];
}

function describeRemoval(roster: Roster, name: string): Row {
  const how = roster.lost.includes(name) ? "it is dead" : "stopped and disabled; its files stay";
  return ["Remove", `${formatMember(roster, name)}: ${how}`];
}

function describeAdditionsAndRestarts(roster: Roster, change: PlannedChange, round: Round): Row[] {
  const additions = describeAdditions(roster, round);
  if (round.restartsTogether) return [describeJointRestart(change, round), ...additions];
  return [...additions, ...describeRollingRestart(roster, change, round)];
}

function describeAdditions(roster: Roster, { added }: Round): Row[] {
  if (added.length === 0) return [];
  return [["Add", added.map((name) => formatMember(roster, name)).join(", ")]];
}

/** The first round also installs a new release, and starts the members that do not serve. */
function describePreparations({ args }: Roster, change: PlannedChange, round: Round): Row[] {
  const rows: Row[] = [];
  // During an upgrade, `replaced` is the previous release, which is still configured on the host.
  const oldVersion = listLiveServers(change, round).find(({ replaced }) => replaced)?.replaced?.version;
  if (oldVersion) rows.push(["Release", `${oldVersion} → ${args.version}; ${oldVersion} stays on the hosts`]);
  if (change.reasonToStayStopped) return rows;
  // `voters` are the members in the server's zoo.cfg.
  const isConfigured = ({ voters = [] }: ServerState) => voters.length > 0;
  const idle = listContinuingServers(change, round).filter(
    (state) => !isServing(state) && isConfigured(state),
  );
  if (idle.length > 0) rows.push(["Start", idle.map(formatNameAndMode).join(", ")]);
  return rows;
}

function describeJointRestart(change: PlannedChange, round: Round): Row {
  const hasData = change.servers.some(({ data }) => hasTransactions(data));
  const how = hasData ? JOINT_RESTART_TEXT : "together; they have no data yet";
  return ["Restart", `${formatNames(listContinuingServers(change, round))}: ${how}`];
}

/** The order is known only for the first round, and only if the leader stays, because it depends on an election otherwise. */
function describeRollingRestart({ args }: Roster, change: PlannedChange, round: Round): Row[] {
  const removesLeader = change.servers.some(
    ({ name, mode }) => mode === "leader" && round.removed.includes(name),
  );
  if (round !== change.rounds[0] || removesLeader) {
    const names = formatNames(listContinuingServers(change, round));
    return [["Restart", `${names}: one at a time, whichever leads then last`]];
  }
  const restarts = listRollingRestarts(
    selectMembers(args, round.members),
    listLiveServers(change, round),
    round.leavesLater,
  );
  if (restarts.length === 0) return [];
  return [["Restart", restarts.map(formatNameAndMode).join(", then ")]];
}

function describeStops(members: readonly ServerState[]): Row[] {
  const running = members.filter(({ mode }) => mode !== "down").map(({ name }) => name);
  return running.length > 0
    ? [["Stop", `${running.join(", ")}: running on the outdated data that a rollback has left`]]
    : [];
}

/** Lists the members that have a server in this round. The others are dead, and leave in a later round. */
function listLiveServers({ servers }: PlannedChange, round: Round): ServerState[] {
  return servers.filter(({ name }) => round.live.includes(name));
}

/** Lists the live servers that were members before this round. */
function listContinuingServers(change: PlannedChange, round: Round): ServerState[] {
  return listLiveServers(change, round).filter(({ name }) => !round.added.includes(name));
}

function formatMember({ args }: Roster, name: string): string {
  return `${name} (${getHostAddress(args.hosts, name)}, id ${assignServerIds(args).get(name)})`;
}

function formatNames(servers: readonly ServerState[]): string {
  return servers.map(({ name }) => name).join(", ");
}

function formatNameAndMode({ name, mode }: Pick<ServerState, "name" | "mode">): string {
  return `${name} (${mode})`;
}
