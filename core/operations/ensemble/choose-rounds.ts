/**
 * Chooses the rounds of a change to a managed ensemble, for `decide-change.ts`. Changes nothing. It can choose four kinds of round:
 *
 * | kind            | what it does                                                                        |
 * | --------------- | ----------------------------------------------------------------------------------- |
 * | `rolling`       | restarts the servers one at a time, and may add or remove a member; the normal case |
 * | `restoreQuorum` | only starts the stopped members of an ensemble without a leader                     |
 * | `together`      | restarts all members at the same time, for example to restore a backup              |
 * | `offline`       | stops all members, changes their files, and starts none                             |
 *
 * 1. Plan the rounds as if the ensemble were meant to serve.
 * 2. Find out whether its stopped servers must stay stopped, for example because a move has taken the data elsewhere.
 * 3. If so, adapt the rounds. Rolling rounds can stay, because `run-round.ts` then leaves the stopped servers down.
 */
import { requireNoProblems } from "../../engine/errors";
import { needsChange } from "../../zookeeper/steps/install/drift";
import { isDead } from "../../zookeeper/steps/install/observe";
import { planRounds, type PlannedRounds } from "../../zookeeper/steps/install/plan-rounds";
import { changesMembers, type Round } from "../../zookeeper/steps/install/rounds";
import { findInterruptedRestart } from "./interrupted-restart";
import { buildJointRound, listUnlistedHosts } from "./member-lists";
import type { EnsembleObservation } from "./observe-hosts";
import { isDataOutdated } from "./outdated-data";
import type { RestartCause } from "./restart-cause";
import { findReasonToStayStopped } from "./stay-stopped";

/** At least one round. */
export type Rounds = readonly [Round, ...Round[]];

export interface ChosenRounds {
  readonly rounds: Rounds;
  /** Why stopped servers must stay stopped, as a clause for the operator. Undefined if they should be started. */
  readonly reasonToStayStopped: string | undefined;
}

/**
 * @param restartCause why all members must restart together, if they must
 * @throws Refusal if no sequence of rounds keeps the quorum, or a new host is not empty
 */
export async function chooseRounds(
  observation: EnsembleObservation,
  restartCause: RestartCause | undefined,
): Promise<ChosenRounds> {
  const { roster, servers } = observation;
  const planned = restartCause ? planJointRestart(observation) : planRounds(roster, servers);
  const reasonToStayStopped = await findWhyMembersStayStopped(observation, planned.rounds);
  // The plan's problems are raised only after the hosts were read, so that a failure to read a host is what the operator sees first.
  requireNoProblems(planned.problems);

  const rounds = reasonToStayStopped ? adaptToStoppedEnsemble(observation, planned.rounds) : planned.rounds;
  return { rounds: toNonEmpty(rounds), reasonToStayStopped };
}

function planJointRestart({ roster, servers }: EnsembleObservation): PlannedRounds {
  return { rounds: [{ ...buildJointRound(roster, servers), kind: "together" }], problems: [] };
}

/**
 * Asks whether a move has stopped the servers on purpose. Only the present members can show that, so the hosts that are to be added
 * are left out.
 */
function findWhyMembersStayStopped(
  observation: EnsembleObservation,
  rounds: readonly Round[],
): Promise<string | undefined> {
  const { runtime, roster, wantedArgs, servers, migrations, hasFinalizedMarker, options } = observation;
  const ensemble = runtime.ensemble("target");
  const newHosts = [...listUnlistedHosts(roster, servers), ...rounds.flatMap(({ added }) => added)];
  const presentMembers = ensemble.selectServers(roster.wanted.filter((name) => !newHosts.includes(name)));
  // An interrupted restart on older data also leaves the servers stopped and disabled, which must not be taken for the work of a move.
  const hasInterruptedRestart = async () => {
    const restart = await findInterruptedRestart(runtime, ensemble.selectServers(roster.wanted), observation);
    return restart !== undefined;
  };
  return findReasonToStayStopped(presentMembers, wantedArgs, {
    migrations,
    servers,
    isMigrationTarget: options.isTarget,
    hasFinalizedMarker,
    hasInterruptedRestart,
  });
}

/** Returns one offline round, or the planned rounds without the round that would start servers to restore the quorum. */
function adaptToStoppedEnsemble(
  observation: EnsembleObservation,
  rounds: readonly Round[],
): readonly Round[] {
  const { roster, servers } = observation;
  if (mustChangeOffline(observation, rounds))
    return [{ ...buildJointRound(roster, servers), kind: "offline" }];
  return rounds.filter(({ kind }) => kind !== "restoreQuorum");
}

/**
 * Suppose that a move has made the ensemble's data out of date, and somebody has since started a server by hand. If that server needs
 * new files, a rolling round would restart it on the outdated data. So the files are changed offline instead.
 */
function mustChangeOffline(observation: EnsembleObservation, rounds: readonly Round[]): boolean {
  const { wantedArgs, servers } = observation;
  // Servers also stay stopped while they wait for their first migration. They have no outdated data then.
  if (!isDataOutdated(observation)) return false;
  if (rounds.some(changesMembers)) return false;
  return servers.some((server) => !isDead(server) && needsChange(wantedArgs, server));
}

/** A plan without problems always has a round of another kind than `restoreQuorum`. */
function toNonEmpty([firstRound, ...laterRounds]: readonly Round[]): Rounds {
  if (!firstRound) throw new Error("a change was planned without any round");
  return [firstRound, ...laterRounds];
}
