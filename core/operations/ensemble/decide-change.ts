/**
 * Decides what remains to be done to a managed ensemble, and whether that is allowed. `run-pass.ts` calls this before each round,
 * and the preview calls it once. Changes nothing.
 *
 * The first case that applies decides:
 *
 * | case                                                     | result                                                       |
 * | -------------------------------------------------------- | ------------------------------------------------------------ |
 * | a move has stopped the servers on purpose                | the files are updated, but no stopped server is started      |
 * | there is no _restart cause_                              | rolling restarts, with one round for each change of a member |
 * | there is a cause, and a backup or a survivor has data    | one round, in which all members restart on that older data   |
 * | there is a cause, but no data that could be put in place | the servers start on the files that they have, even if empty |
 *
 * A _restart cause_ is a reason why the ensemble cannot simply go on with its data: a backup is to be restored, a majority of the
 * members is unreachable or has lost its files, or an earlier restart on older data was interrupted.
 */
import { defineProblem, Refusal, requireNoProblems } from "../../engine/errors";
import { advise, unset, UP } from "../../engine/remedy";
import { describeOlderData } from "../../migration/preflight/clients/older-data";
import type { Row } from "../../report/model";
import type { MemberData } from "../../zookeeper/server/member-data";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import type { Roster } from "../../zookeeper/steps/install/roster";
import type { ReviewedOlderData } from "../../zookeeper/steps/older-data/survivors";
import type { ChangeOptions } from "./change-options";
import { requireRestartable, requireRoundsAllowed } from "./check-rounds";
import { chooseRounds, type Rounds } from "./choose-rounds";
import { checkConsumersBeforeRestart } from "./hold-consumers";
import { describeEmptiedMember, findLostData } from "./lost-data";
import { buildJointRound } from "./member-lists";
import { listMembersToOpen, listMembersToStopForwarding } from "./missed-cutover";
import { observeHosts, type EnsembleObservation } from "./observe-hosts";
import { findRestartCause, type RestartCause } from "./restart-cause";
import { reviewOlderData } from "./review-older-data";

/** The state of the hosts, and the work that remains. */
export interface Change {
  readonly servers: readonly ServerState[];
  readonly rounds: Rounds;
  /** Why stopped servers must stay stopped, as a clause for the operator. Absent if they should be started. */
  readonly reasonToStayStopped?: string;
  /** One line for each member that has lost its data. */
  readonly lostData: readonly string[];
  /** Describes the older data to the operator, if the servers restart on such data. */
  readonly olderDataRows?: readonly Row[];
  /** The members that are still closed to clients, because they have missed the commit of a move. */
  readonly membersToOpen: readonly string[];
  /** The members whose hosts still forward their client port to the source of a finalized migration. */
  readonly membersToStopForwarding: readonly string[];
}

/**
 * @param roster the hosts that stay, join or leave
 * @throws Refusal
 */
export async function decideChange(
  runtime: RuntimeContext,
  roster: Roster,
  options: ChangeOptions,
): Promise<Change> {
  const observation = await observeHosts(runtime, roster, options);
  const restartCause = await findRestartCause(observation);
  const { rounds, reasonToStayStopped } = await chooseRounds(observation, restartCause);
  requireRoundsAllowed(observation, { rounds, reasonToStayStopped });

  if (reasonToStayStopped) {
    if (restartCause?.kind === "restore")
      throw new Refusal([restoreWhileStoppedProblem(reasonToStayStopped)]);
    return buildStoppedChange(observation, rounds, reasonToStayStopped);
  }

  await requireRestartable(observation, selectServersOfFirstRound(observation, rounds));
  // Members that have lost their files are the one restart cause that needs the rounds. It is looked for only if there is no other.
  const dataLoss = restartCause ? NO_DATA_LOSS : await findDataLoss(observation, rounds);
  const change = await buildStartingChange(observation, rounds, dataLoss);

  const cause = restartCause ?? dataLoss.restartCause;
  if (!cause) return change;
  const review = await reviewOlderData(observation, cause);
  // The table's last row: the operator has accepted an empty ensemble, or the ensemble has never had data.
  if (review.kind === "start empty" || review.kind === "nothing lost") return change;
  return replaceRoundsWithRestart(observation, change, review);
}

function buildStoppedChange(
  { servers }: EnsembleObservation,
  rounds: Rounds,
  reasonToStayStopped: string,
): Change {
  return {
    servers,
    rounds,
    reasonToStayStopped,
    lostData: [],
    membersToOpen: [],
    membersToStopForwarding: [],
  };
}

/** A round's `live` members are those whose servers run in it. Any other member is dead, and leaves in a later round. */
function selectServersOfFirstRound({ servers }: EnsembleObservation, [firstRound]: Rounds): ServerState[] {
  return servers.filter(({ name }) => firstRound.live.includes(name));
}

interface DataLoss {
  /** The members that have lost their files. As a minority, they get the data back from the leader when they start. */
  readonly emptiedMembers: readonly MemberData[];
  /** Set if they are a majority, which is a restart cause. */
  readonly restartCause?: RestartCause;
}

const NO_DATA_LOSS: DataLoss = { emptiedMembers: [] };

/** @throws Refusal if starting the servers would overwrite data that only a stopped member has */
async function findDataLoss(observation: EnsembleObservation, rounds: Rounds): Promise<DataLoss> {
  const { runtime, wantedArgs, options } = observation;
  const [firstRound] = rounds;
  const ensemble = runtime.ensemble("target").selectServers(firstRound.live);
  const members = selectServersOfFirstRound(observation, rounds).map(({ data }) => data);
  const { emptied, problems, emptyMajority } = await findLostData(
    { runtime, ensemble, args: wantedArgs },
    members,
    options,
  );
  requireNoProblems(problems);

  // A member that is only now being added has had no data to lose.
  const emptiedMembers = emptied.filter(({ name }) => !firstRound.added.includes(name));
  if (!emptyMajority) return { emptiedMembers };
  return { emptiedMembers, restartCause: { kind: "empty majority", problem: emptyMajority } };
}

/** A change that starts servers also completes what members have missed at the end of a move. */
async function buildStartingChange(
  observation: EnsembleObservation,
  rounds: Rounds,
  { emptiedMembers }: DataLoss,
): Promise<Change> {
  const { runtime, servers, migrations, situation, forwardingMembers } = observation;
  const roundServers = selectServersOfFirstRound(observation, rounds);
  return {
    servers,
    rounds,
    lostData: emptiedMembers.map(describeEmptiedMember),
    membersToOpen: await listMembersToOpen(runtime.ensemble("target"), roundServers, situation),
    membersToStopForwarding: listMembersToStopForwarding(forwardingMembers, migrations, situation),
  };
}

/**
 * Returns the change with a single round, which restarts all members on the older data.
 * @throws Refusal if a consumer is not ready for older data
 */
async function replaceRoundsWithRestart(
  { roster, servers, options }: EnsembleObservation,
  change: Change,
  { data, description }: ReviewedOlderData,
): Promise<Change> {
  const consumers = options.consumers ?? [];
  requireNoProblems(await checkConsumersBeforeRestart({ roster, members: roster.wanted, consumers }));
  return {
    ...change,
    rounds: [{ ...buildJointRound(roster, servers), kind: "olderData", olderData: data }],
    olderDataRows: describeOlderData(description, consumers),
  };
}

const restoreWhileStoppedProblem = defineProblem("restore-while-stopped", (reason: string) => ({
  where: "restoreFrom",
  message: `a backup cannot be restored on servers that must stay stopped: ${reason}.`,
  ...advise`Remove ${unset("restoreFrom")}, and run ${UP}. Restore the backup in the stack of the ensemble that serves.`,
}));
