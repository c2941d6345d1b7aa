/**
 * Words one round of a change to a managed ensemble for the preview: which servers are removed, added and restarted, in their
 * order. A change of the members takes several rounds (`zookeeper/steps/install/rounds.ts`). Pure.
 *
 * | kind of round | when it occurs                                               | its rows, in order                   |
 * | ------------- | ------------------------------------------------------------ | ------------------------------------ |
 * | rolling       | normally: the servers restart one at a time                  | Release, Start, Remove, Add, Restart |
 * | joint         | the members cannot keep a quorum, and so restart together    | Release, Start, Remove, Restart, Add |
 * | offline       | a rollback has left the data outdated, so no server may run  | Stop, Remove, Add                    |
 * | older data    | the operator has agreed to restart all servers on older data | Remove, Add, Restart                 |
 *
 * `Release` and `Start` appear only in the first round. In a round, the *members* are all hosts in the servers' zoo.cfg, and the
 * *live* members are those that are not dead.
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

/** `version-2.aside-…` stands for the name that ZooKeeper's data directory `version-2` gets when it is set aside. */
const OLDER_DATA_RESTART_TEXT =
  "together, on older data in a new epoch. Their present data is kept in version-2.aside-…";

/** For a round before which it is not known which server leads. The leader is always restarted last. */
const UNKNOWN_ORDER_TEXT = "one at a time, whichever leads then last";

interface PlannedChange {
  /** The servers as they are before the first round. */
  readonly servers: readonly ServerState[];
  readonly rounds: readonly Round[];
  /** Set if the change does not start stopped servers. The reason itself is not shown in these rows. */
  readonly reasonToStayStopped?: string;
}

/** One round, with what its rows are made from. */
interface RoundInChange {
  readonly roster: Roster;
  readonly change: PlannedChange;
  readonly round: Round;
  readonly isFirstRound: boolean;
  /** The round's live members. */
  readonly live: readonly ServerState[];
  /** The live members, without those that this round adds. */
  readonly continuing: readonly ServerState[];
}

/** @param roster the ensemble's members, including those that leave and those that are lost (dead for good) */
export function describeRound(roster: Roster, change: PlannedChange, round: Round): Row[] {
  const live = change.servers.filter(({ name }) => round.live.includes(name));
  const continuing = live.filter(({ name }) => !round.added.includes(name));
  const current = { roster, change, round, live, continuing, isFirstRound: round === change.rounds[0] };

  if (round.kind === "offline") return [...describeStops(current), ...describeEachMemberChange(current)];
  if (round.kind === "olderData") {
    const restart: Row = ["Restart", `${round.live.join(", ")}: ${OLDER_DATA_RESTART_TEXT}`];
    return [...describeEachMemberChange(current), restart];
  }
  return describeRollingOrJointRound(current);
}

function describeRollingOrJointRound(current: RoundInChange): Row[] {
  const { round, isFirstRound } = current;
  const preparations = isFirstRound ? [...describeNewRelease(current), ...describeStarts(current)] : [];
  const removals = describeRemovals(current);
  const additions = describeAdditionsInOneRow(current);
  const additionsAndRestarts =
    round.kind === "together"
      ? [describeJointRestart(current), ...additions]
      : [...additions, ...describeRollingRestart(current)];
  // A member that leaves is normally stopped first. It stops late if the leader needs its vote while the followers restart.
  if (round.lateLeaver) return [...preparations, ...additionsAndRestarts, ...removals];
  return [...preparations, ...removals, ...additionsAndRestarts];
}

function describeStops({ live }: RoundInChange): Row[] {
  const running = live.filter(({ mode }) => mode !== "down");
  if (running.length === 0) return [];
  return [["Stop", `${formatNames(running)}: running on the outdated data that a rollback has left`]];
}

/** For an offline round or one on older data, in which each new member gets a row of its own. */
function describeEachMemberChange(current: RoundInChange): Row[] {
  const additions = current.round.added.map((name): Row => ["Add", formatMember(current.roster, name)]);
  return [...describeRemovals(current), ...additions];
}

function describeRemovals({ roster, round }: RoundInChange): Row[] {
  return round.removed.map((name) => {
    const how = roster.lost.includes(name) ? "it is dead" : "stopped and disabled; its files stay";
    return ["Remove", `${formatMember(roster, name)}: ${how}`];
  });
}

function describeAdditionsInOneRow({ roster, round }: RoundInChange): Row[] {
  if (round.added.length === 0) return [];
  return [["Add", round.added.map((name) => formatMember(roster, name)).join(", ")]];
}

function describeNewRelease({ roster, live }: RoundInChange): Row[] {
  // During an upgrade, `replaced` is the previous release, which is still configured on the host.
  const oldVersion = live.find(({ replaced }) => replaced)?.replaced?.version;
  if (!oldVersion) return [];
  return [["Release", `${oldVersion} → ${roster.args.version}; ${oldVersion} stays on the hosts`]];
}

/** Lists the members that do not serve, and are started again before anything else changes. */
function describeStarts({ change, continuing }: RoundInChange): Row[] {
  if (change.reasonToStayStopped) return [];
  const idle = continuing.filter((state) => !isServing(state) && isConfigured(state));
  return idle.length > 0 ? [["Start", idle.map(formatNameAndMode).join(", ")]] : [];
}

/** A host without a zoo.cfg that lists voters has no server yet that could be started again. */
function isConfigured({ voters = [] }: ServerState): boolean {
  return voters.length > 0;
}

function describeJointRestart({ change, continuing }: RoundInChange): Row {
  const hasData = change.servers.some(({ data }) => hasTransactions(data));
  const how = hasData ? JOINT_RESTART_TEXT : "together; they have no data yet";
  return ["Restart", `${formatNames(continuing)}: ${how}`];
}

function describeRollingRestart({
  roster,
  change,
  round,
  isFirstRound,
  live,
  continuing,
}: RoundInChange): Row[] {
  const removesLeader = change.servers.some(
    ({ name, mode }) => mode === "leader" && round.removed.includes(name),
  );
  // In both cases there may be an election before the restarts, and their order depends on its result.
  if (!isFirstRound || removesLeader)
    return [["Restart", `${formatNames(continuing)}: ${UNKNOWN_ORDER_TEXT}`]];

  // The members that leave in a later round restart after the other followers.
  const restarts = listRollingRestarts(
    selectMembers(roster.args, round.members),
    live,
    round.removedInLaterRounds,
  );
  if (restarts.length === 0) return [];
  return [["Restart", restarts.map(formatNameAndMode).join(", then ")]];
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
