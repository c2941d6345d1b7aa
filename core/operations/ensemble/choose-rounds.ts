/**
 * Chooses the rounds of a change to a managed ensemble, for `decide-change.ts`. Changes nothing.
 *
 * 1. The rounds are rolling restarts, or one _joint_ round if all members must restart together.
 * 2. If a move has stopped the servers on purpose, the rounds are adapted so that they start no stopped server.
 */
import { requireNoProblems } from "../../engine/errors";
import type { FoundMigration } from "../../migration/ownership/found-migrations";
import {
  awaitsStartByMove,
  isAbandonedByMigration,
  isAbandonedByRollback,
} from "../../migration/ownership/other-migrations";
import { needsChange } from "../../zookeeper/steps/install/drift";
import { isDead } from "../../zookeeper/steps/install/observe";
import {
  changesMembers,
  planRounds,
  type PlannedRounds,
  type Round,
} from "../../zookeeper/steps/install/rounds";
import { findInterruptedRestart } from "./interrupted-restart";
import { buildJointRound, listUnlistedHosts } from "./member-lists";
import type { EnsembleObservation } from "./observe-hosts";
import type { RestartCause } from "./restart-cause";
import { findReasonToStayStopped } from "./stay-stopped";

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
  const { rounds, problems } = restartCause ? planJointRestart(observation) : planRounds(roster, servers);
  const reasonToStayStopped = await findWhyMembersStayStopped(observation, rounds);
  requireNoProblems(problems);

  const chosen = reasonToStayStopped ? adaptToStoppedEnsemble(observation, rounds) : rounds;
  // A plan without problems has a round, and a round that only restores the quorum is never the last.
  return { rounds: chosen as Rounds, reasonToStayStopped };
}

function planJointRestart({ roster, servers }: EnsembleObservation): PlannedRounds {
  return { rounds: [{ ...buildJointRound(roster, servers), restartsTogether: true }], problems: [] };
}

/** Only the present members can show what a move has done to the ensemble, so the hosts that are to be added are not asked. */
function findWhyMembersStayStopped(
  observation: EnsembleObservation,
  rounds: readonly Round[],
): Promise<string | undefined> {
  const { runtime, roster, wantedArgs, servers, migrations, hasFinalizedMarker, options } = observation;
  const ensemble = runtime.ensemble("target");
  const newHosts = [...listUnlistedHosts(roster, servers), ...rounds.flatMap(({ added }) => added)];
  const presentMembers = ensemble.selectServers(roster.wanted.filter((name) => !newHosts.includes(name)));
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
    return [{ ...buildJointRound(roster, servers), isOffline: true }];
  return rounds.filter(({ restoresQuorum }) => !restoresQuorum);
}

/**
 * Somebody may have started a server by hand although its data is out of date. If that server needs new files, a rolling change
 * would restart it on the outdated data. So the files are changed offline instead: all servers are stopped, and none is started.
 */
function mustChangeOffline(observation: EnsembleObservation, rounds: readonly Round[]): boolean {
  const { wantedArgs, servers, migrations } = observation;
  const isDataOutdated = migrations.some((migration) => hasCurrentDataElsewhere(observation, migration));
  if (!isDataOutdated) return false;
  if (rounds.some(changesMembers)) return false;
  return servers.some((server) => !isDead(server) && needsChange(wantedArgs, server));
}

/** Whether the migration has moved the data away from this ensemble, or is moving it here and has not started the servers yet. */
function hasCurrentDataElsewhere(
  { wantedArgs, situation }: EnsembleObservation,
  migration: FoundMigration,
): boolean {
  if (situation.state === "migrated" && isAbandonedByMigration(wantedArgs, migration)) return true;
  if (situation.state === "rolled back") return isAbandonedByRollback(wantedArgs, migration.history);
  return awaitsStartByMove(wantedArgs, migration);
}
