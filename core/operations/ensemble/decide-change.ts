/**
 * Decides what remains to be done to a managed ensemble, and whether that is allowed. `run-pass.ts` calls this before each round,
 * and the preview calls it once. Changes nothing.
 *
 * The first case that applies decides:
 *
 * | case                                              | rounds                                                       |
 * | ------------------------------------------------- | ------------------------------------------------------------ |
 * | a move has stopped the servers on purpose         | the files are updated, but no stopped server is started      |
 * | a backup is to be restored, or a majority is lost | one round, in which all members restart on older data        |
 * | otherwise                                         | rolling restarts, with one round for each change of a member |
 */
import { defineProblem, Refusal, requireNoProblems } from "../../engine/errors";
import { advise, unset, UP } from "../../engine/remedy";
import { describeOlderData } from "../../migration/preflight/clients/older-data";
import type { Row } from "../../report/model";
import type { MemberData } from "../../zookeeper/server/member-data";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import type { Roster } from "../../zookeeper/steps/install/roster";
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
  readonly olderData?: readonly Row[];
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
  if (!restartCause) return decideRollingChange(observation, rounds);
  const change = await buildStartingChange(observation, rounds, { emptiedMembers: [] });
  return switchToOlderData(observation, change, restartCause);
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

function selectServersOfFirstRound({ servers }: EnsembleObservation, [firstRound]: Rounds): ServerState[] {
  return servers.filter(({ name }) => firstRound.live.includes(name));
}

/**
 * Looks for members that have lost their files. A minority gets the data back from the leader, so the rolling rounds stay. If a
 * majority is empty, the change becomes a restart on older data after all.
 */
async function decideRollingChange(observation: EnsembleObservation, rounds: Rounds): Promise<Change> {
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
  const change = await buildStartingChange(observation, rounds, { emptiedMembers });
  if (!emptyMajority) return change;
  return switchToOlderData(observation, change, { kind: "empty majority", problem: emptyMajority });
}

/** A change that starts servers also completes what members have missed at the end of a move. */
async function buildStartingChange(
  observation: EnsembleObservation,
  rounds: Rounds,
  { emptiedMembers }: { readonly emptiedMembers: readonly MemberData[] },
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
 * Replaces the change's rounds with the one round that restarts all members on older data.
 * @throws Refusal without the operator's consent, or if a consumer is not ready for older data
 */
async function switchToOlderData(
  observation: EnsembleObservation,
  change: Change,
  cause: RestartCause,
): Promise<Change> {
  const { roster, servers, options } = observation;
  const review = await reviewOlderData(observation, cause);
  // With no data to put in place, the rounds from `chooseRounds` start the servers on the files that they have.
  if (review.kind === "start empty" || review.kind === "nothing lost") return change;

  const consumers = options.consumers ?? [];
  requireNoProblems(await checkConsumersBeforeRestart({ roster, members: roster.wanted, consumers }));
  return {
    ...change,
    rounds: [{ ...buildJointRound(roster, servers), olderData: review.data }],
    olderData: describeOlderData(review.description, consumers),
  };
}

const restoreWhileStoppedProblem = defineProblem("restore-while-stopped", (reason: string) => ({
  where: "restoreFrom",
  message: `a backup cannot be restored on servers that must stay stopped: ${reason}.`,
  ...advise`Remove ${unset("restoreFrom")}, and run ${UP}. Restore the backup in the stack of the ensemble that serves.`,
}));
