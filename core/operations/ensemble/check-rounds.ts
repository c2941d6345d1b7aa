/** The checks of a change to a managed ensemble that need its rounds, and so run after `choose-rounds.ts`. Changes nothing. */
import { isDeepStrictEqual } from "node:util";
import { requireNoProblems } from "../../engine/errors";
import { compareSecurityOfChange } from "../../migration/preflight/settings/security-of-change";
import { requireAllowed } from "../../migration/state/allowed-operations";
import { hasTransactions } from "../../zookeeper/server/member-data";
import { checkPeerNames } from "../../zookeeper/server/peer-names";
import { isServing, needsChange } from "../../zookeeper/steps/install/drift";
import { isDead, listNames, type ServerState } from "../../zookeeper/steps/install/observe";
import type { Roster } from "../../zookeeper/steps/install/roster";
import { checkChange } from "./check-change";
import type { ChosenRounds, Rounds } from "./choose-rounds";
import type { EnsembleObservation } from "./observe-hosts";

/** @throws Refusal if the ensemble's migration does not allow these rounds, or the servers would not survive them */
export function requireRoundsAllowed(
  observation: EnsembleObservation,
  { rounds, reasonToStayStopped }: ChosenRounds,
): void {
  const { roster, servers, situation, options } = observation;
  // The earlier checks compare the wanted members with those in the journal, where an unfinished installation has recorded none.
  // They would notice such a change of members only after its first round had run.
  if (beginsWithOtherMembers(rounds, roster))
    requireAllowed(situation, { operation: "change the members", isTarget: options.isTarget });

  const hasForwarded = hasOpenMigrationForwarded(observation);
  requireNoProblems(checkChange({ roster, servers, rounds, situation, reasonToStayStopped, hasForwarded }));
}

/** Whether the first round has other members than the wanted ones, so that later rounds must change them. */
function beginsWithOtherMembers([firstRound, ...laterRounds]: Rounds, { wanted }: Roster): boolean {
  return laterRounds.length > 0 && !isDeepStrictEqual(new Set(firstRound.members), new Set(wanted));
}

/** Whether a migration that is not finalized has had a move with forwarding. */
function hasOpenMigrationForwarded({ migrations, situation }: EnsembleObservation): boolean {
  if (situation.state === "finalized") return false;
  const openMigrations = migrations.filter(({ history }) => !history.finalized);
  const runs = openMigrations.flatMap(({ history }) => history.runs);
  return runs.some(({ plan }) => plan.route?.forwards);
}

/**
 * A running server must not be stopped if it could not be started again.
 * @param servers the servers of the next round
 * @throws Refusal if a server could not resolve its peers' names, or its new security settings conflict with those in use
 */
export async function requireRestartable(
  { runtime, wantedArgs }: EnsembleObservation,
  servers: readonly ServerState[],
): Promise<void> {
  const ensemble = runtime.ensemble("target");
  const toStart = servers.filter((server) => isDead(server) || needsChange(wantedArgs, server));
  requireNoProblems(await checkPeerNames(ensemble.selectServers(listNames(toStart))));

  const inUse = ensemble.selectServers(listNames(toStart.filter(hasSettingsInUse)));
  requireNoProblems(await compareSecurityOfChange(inUse.servers, wantedArgs));
}

/**
 * Whether clients rely on the server's present settings. If its last change was never confirmed to work, they do not: the
 * present files may be the very ones that the user is taking back.
 */
function hasSettingsInUse(server: ServerState): boolean {
  return isServing(server) && hasTransactions(server.data) && !server.isUnconfirmed;
}
