/**
 * The checks of a change to a managed ensemble that can run only once its rounds are chosen. Changes nothing.
 * - {@link requireRoundsAllowed}: may the ensemble go through these rounds at this time?
 * - {@link requireRestartable}: will the servers that the next round stops come back, and still admit their clients?
 * - {@link requireHarmlessToClients}: will restarts that can wait harm the clients or their ACLs?
 */
import { isDeepStrictEqual } from "node:util";
import { listHostNames } from "../../arguments/hosts";
import { defineProblem, requireNoProblems, type Problem } from "../../engine/errors";
import { checkExistsStaysAllowed } from "../../migration/preflight/data/unreadable-znodes";
import { compareSecurityOfChange } from "../../migration/preflight/settings/security-of-change";
import { requireAllowed } from "../../migration/state/allowed-operations";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { RECOMMENDED_VERSION } from "../../zookeeper/config/releases";
import { findRestartHazard } from "../../zookeeper/server/acl-loss";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { hasTransactions } from "../../zookeeper/server/member-data";
import { checkPeerNames } from "../../zookeeper/server/peer-names";
import { isServing, needsChange } from "../../zookeeper/steps/install/drift";
import { isDead, listNames, type ServerState } from "../../zookeeper/steps/install/observe";
import { checkChange } from "./check-change";
import type { ChosenRounds, Rounds } from "./choose-rounds";
import { checkFragileConsumersStopped } from "./fragile-consumers";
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

/**
 * A change that also brings a member back, or that replaces a lost one, cannot wait and is never refused for its restarts. Its ACLs are
 * still checked after each of them.
 */
export async function requireHarmlessToClients(
  { runtime, roster, servers, wantedArgs, options }: EnsembleObservation,
  [firstRound]: Rounds,
): Promise<void> {
  const members = servers.filter(
    ({ name }) => firstRound.members.includes(name) && !firstRound.added.includes(name),
  );
  const problems = await checkUpgrade(runtime.ensemble("target"), servers, wantedArgs);

  const isHealthy = servers.length === listHostNames(roster.args.hosts).length && members.every(isServing);
  if (isHealthy && members.some((server) => hasSettingsInUse(server) && needsChange(wantedArgs, server))) {
    const names = listNames(servers.filter(isServing));
    const hazard = await findRestartHazard(
      runtime.ensemble("target").selectServers(names),
      wantedArgs.version,
    );
    if (hazard) problems.push(restartDamagesAclsProblem(hazard));
    problems.push(
      ...(await checkFragileConsumersStopped({ roster, members: names, consumers: options.consumers ?? [] })),
    );
  }
  requireNoProblems(problems);
}

/** An upgrade that has begun is not refused, because clients have met the new release already. */
async function checkUpgrade(
  ensemble: Ensemble,
  servers: readonly ServerState[],
  args: EnsembleArgs,
): Promise<Problem[]> {
  const leader = servers.find(({ mode }) => mode === "leader" || mode === "standalone");
  if (
    leader?.runningVersion === undefined ||
    servers.some(({ runningVersion }) => runningVersion === args.version)
  )
    return [];
  return checkExistsStaysAllowed(ensemble.server(leader.name), leader.runningVersion, args);
}

const restartDamagesAclsProblem = defineProblem("restart-damages-acls", (hazard: string) => ({
  where: "distribution",
  message: `this change restarts the servers, but ${hazard}.`,
  fix: `Set distribution to ZooKeeper ${RECOMMENDED_VERSION}: that upgrade is safe while the clients keep running. Or pause those clients during the change.`,
}));
