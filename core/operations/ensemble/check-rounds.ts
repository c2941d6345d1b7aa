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
import { checkChange } from "./check-change";
import type { ChosenRounds, Rounds } from "./choose-rounds";
import type { EnsembleObservation } from "./observe-hosts";

/** @throws Refusal if the ensemble's migration does not allow these rounds, or the servers would not survive them */
export function requireRoundsAllowed(
  observation: EnsembleObservation,
  { rounds, reasonToStayStopped }: ChosenRounds,
): void {
  const { roster, servers, situation } = observation;
  requireLaterMemberChangesAllowed(observation, rounds);

  const hasForwarded = hasOpenMigrationForwarded(observation);
  requireNoProblems(checkChange({ roster, servers, rounds, situation, reasonToStayStopped, hasForwarded }));
}

/**
 * An ensemble must keep its members while a migration depends on them. This refuses, before the first round has changed anything, a
 * change whose later rounds would break that rule.
 *
 * Most such changes never get here, because `hosts` was already compared with the members of the last finished change. But if the
 * first installation was interrupted and the operator has then edited `hosts`, there is no finished change to compare with. The first
 * round then completes the installation with the old members, and only the later rounds reveal the edit.
 */
function requireLaterMemberChangesAllowed(
  { roster, situation, options }: EnsembleObservation,
  [firstRound, ...laterRounds]: Rounds,
): void {
  const beginsWithWantedMembers = isDeepStrictEqual(new Set(firstRound.members), new Set(roster.wanted));
  if (beginsWithWantedMembers || laterRounds.length === 0) return;
  // This passes if no migration depends on the members, as in an ordinary change of several rounds.
  requireAllowed(situation, { operation: "change the members", isTarget: options.isTarget });
}

/** Whether a migration that is not finalized has had a move with forwarding. */
function hasOpenMigrationForwarded({ migrations, situation }: EnsembleObservation): boolean {
  // `migrations` comes from the journals on the hosts, and a host that was down during the finalizing still shows its migration as
  // open. `situation` also takes account of the marker file that finalizing leaves, so it is asked first.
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
