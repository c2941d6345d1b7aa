/**
 * The checks of a change to a managed ensemble that can run only once its rounds are chosen. Changes nothing.
 * - {@link requireRoundsAllowed}: may the ensemble go through these rounds at this time?
 * - {@link requireRestartable}: will the servers that the next round stops come back, and still admit their clients?
 */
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
  // A migration's target must keep its members. `observeHosts` has checked that against the members that the journal records for the
  // last finished change. But suppose that the first installation was interrupted, and the operator has then edited `hosts`. The
  // journal has no finished change to compare with, so only the rounds show that the members are about to change.
  if (changesMembersAfterFirstRound(rounds, roster))
    requireAllowed(situation, { operation: "change the members", isTarget: options.isTarget });

  const hasForwarded = hasOpenMigrationForwarded(observation);
  requireNoProblems(checkChange({ roster, servers, rounds, situation, reasonToStayStopped, hasForwarded }));
}

/**
 * After an interrupted installation, the first round completes that installation with its old members, and only later rounds change
 * them. `observeHosts` would refuse those later rounds, but not before the first round had run.
 */
function changesMembersAfterFirstRound([firstRound, ...laterRounds]: Rounds, { wanted }: Roster): boolean {
  const beginsWithWantedMembers = isDeepStrictEqual(new Set(firstRound.members), new Set(wanted));
  return !beginsWithWantedMembers && laterRounds.length > 0;
}

/** Whether a migration that is not finalized has had a move with forwarding. */
function hasOpenMigrationForwarded({ migrations, situation }: EnsembleObservation): boolean {
  // A host that was down during the finalizing has a journal that still looks open. `situation` also knows the marker file that
  // finalizing leaves on the hosts, and so overrules such a journal.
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

/** Whether clients rely on the server's present security settings, so that the new settings must stay compatible with those. */
function hasSettingsInUse(server: ServerState): boolean {
  if (!isServing(server)) return false;
  // Even opening a session is a transaction, so a server without transactions has never had a client.
  if (!hasTransactions(server.data)) return false;
  // A change is confirmed once the server has proved to work with its new files. If the last change never was, the present files may
  // be the very mistake that the operator is now taking back.
  return !server.isUnconfirmed;
}
