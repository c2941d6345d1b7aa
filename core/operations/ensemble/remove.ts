/** What `pulumi destroy` does for a `ZooKeeperEnsemble`, and when it refuses. */
import { basename } from "node:path/posix";
import { listHostNames } from "../../arguments/hosts";
import {
  askEach,
  reportUnknown,
  RETHROW_FAILED,
  selectConfirmed,
  selectUnknown,
  unobservedProblem,
} from "../../engine/ask";
import { requestEach } from "../../engine/concurrently";
import { defineProblem, MigrationError, Refusal, requireNoProblems, type Problem } from "../../engine/errors";
import { getOppositeSide } from "../../engine/operation";
import { pingHost } from "../../host/reachable";
import { getMigrationDirectory } from "../../journal/state-directory";
import { deleteEnsembleDiscovery } from "../../migration/discovery/discover-ensemble";
import { forgetFinalizedMigrations, readFinalizedIds } from "../../migration/discovery/finalized";
import { listEndpoints } from "../../migration/inputs/sides";
import {
  findMigrationsOfEnsemble,
  listRecordedEndpoints,
  type FoundMigration,
} from "../../migration/ownership/found-migrations";
import { tryHostPrerequisites } from "../../migration/preflight/hosts/try-hosts";
import { findWriteBaseline, formatStrayWrites } from "../../migration/preflight/split-brain/abandoned-writes";
import { formatPreviousOwnerMessage } from "../../migration/session/owner";
import type { Caller } from "../../migration/session/progress";
import { collectEnsembleSecrets } from "../../migration/session/secrets";
import type { Session } from "../../migration/session/session";
import { checkOperation } from "../../migration/state/allowed-operations";
import type { History } from "../../migration/state/history";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import {
  countConnectionsByClient,
  formatConnectionCount,
  listProxiedClients,
  observeClients,
  type Clients,
} from "../../zookeeper/observation/clients";
import { observeEnsemble } from "../../zookeeper/observation/observe";
import { isProcessUp } from "../../zookeeper/protocol/four-letter-words/answers";
import { discardClosedState, isRecordedAsClosed } from "../../zookeeper/server/closed";
import { readWritesSince } from "../../zookeeper/server/contents/client-writes";
import { formatServers, listServerNames, type Ensemble, type Server } from "../../zookeeper/server/ensemble";
import { removeForwarding } from "../../zookeeper/server/forwarding";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { planRemoval } from "../../zookeeper/steps/install/plan";
import { listRetiredHosts } from "../../zookeeper/steps/service/stop";
import { withAllMarkedLost } from "./members/former-members";
import { detectAndExpectForwarding, readSituationOf } from "./migrations/situation";
import { withEnsembleRuntime, withEnsembleSession } from "./session";

/**
 * Stops and removes the ensemble. Its data stays, unless `removeData` is set.
 * @param options.isIndependent whether a program without a migration manages the ensemble, which may then be removed although
 *   a finalized migration has brought its data
 * @returns false when nothing was removed: its migration is finalized, or another resource owns the ensemble
 * @throws Refusal when its owner is unknown, clients are connected, a migration has its data on this ensemble, or
 *   `removeData` would delete writes
 */
export async function removeEnsemble(
  args: EnsembleArgs,
  caller: Caller,
  { isIndependent = false }: { readonly isIndependent?: boolean } = {},
): Promise<boolean> {
  return withEnsembleRuntime(args, async (opened) => {
    const isSpared = (finalizedIds: readonly string[]) => {
      if (finalizedIds.length === 0 || isIndependent) return false;
      caller.log(FINALIZED_MESSAGE);
      return true;
    };
    const markedIds = await readFinalizedIds(opened);
    if (isSpared(markedIds)) return false;
    const onOtherOwner = (owner: string) => {
      caller.log(formatPreviousOwnerMessage("ensemble", owner));
      return false;
    };
    const concealed = collectEnsembleSecrets(args);
    const options = {
      args,
      opened,
      journalHosts: listHostNames(args.hosts),
      caller,
      concealed,
      onOtherOwner,
    };
    return withEnsembleSession(options, async (session) => {
      const found = await findMigrationsOfEnsemble(session.runtime, args);
      const finalizedIds = [...markedIds, ...listFinalizedInJournals(args, found)];
      if (isSpared(finalizedIds)) return false;

      // A marker overrules the journal, whose host may have been down at the end of the migration.
      const finalizedFolders = finalizedIds.map(getMigrationDirectory);
      const migrations = found.filter(({ folder }) => !finalizedFolders.includes(folder));
      await requireNoMigrationNeedsEnsemble(session.runtime, migrations);
      const removedHosts = await removeFromHosts(session, { args, migrations }, caller);
      await forgetFinalizedMigrations(session.runtime, removedHosts, finalizedIds);
      return true;
    });
  });
}

/** Whether the hosts show a finalized migration to the ensemble, which is then removed only if it is independent. */
export async function isFinalizedTarget(runtime: RuntimeContext): Promise<boolean> {
  if ((await readFinalizedIds(runtime)).length > 0) return true;
  const args = runtime.installed();
  return listFinalizedInJournals(args, await findMigrationsOfEnsemble(runtime, args)).length > 0;
}

const FINALIZED_MESSAGE =
  "the migration to this ensemble is finalized, so the ensemble keeps running. " +
  "To uninstall it, run pulumi up and then pulumi destroy in a stack whose configuration has these hosts as its target, and no source.";

/**
 * Lists the ids of the finalized migrations to the ensemble. One that was given only its hosts has treated it as an existing
 * target, and has not written the ensemble's own marker file.
 */
function listFinalizedInJournals(args: EnsembleArgs, migrations: readonly FoundMigration[]): string[] {
  const endpoints = new Set(listEndpoints(args));
  return migrations
    .filter(({ history }) => history.finalized)
    .filter((migration) =>
      listRecordedEndpoints(migration, args.hosts).target.some((endpoint) => endpoints.has(endpoint)),
    )
    .map(({ folder }) => basename(folder));
}

/** @returns the names of the hosts, except those that are gone */
async function removeFromHosts(
  session: Session,
  { args, migrations }: { readonly args: EnsembleArgs; readonly migrations: readonly FoundMigration[] },
  caller: Caller,
): Promise<string[]> {
  const { runtime } = session;
  // At a forwarded address, the source answers. This call also keeps the later observations from taking the source for a member.
  const forwardingServers = await detectAndExpectForwarding(runtime, migrations);

  const declared = runtime.ensemble("target");
  const lostHosts = listServerNames({ servers: await findLostServers(declared) });
  for (const name of lostHosts)
    caller.log(`${name}  gone: the others are removed without it. What was installed on it stays there.`);
  const ensemble = declared.selectServers(
    listServerNames(declared).filter((name) => !lostHosts.includes(name)),
  );

  const facts = await observeEnsemble(ensemble);
  await requireNoClients(await observeClients(ensemble, facts), forwardingServers);
  if (args.removeData) {
    const histories = migrations.map(({ history }) => history);
    requireNoProblems(await checkRemovalLosesNoWrites(ensemble, histories));
  }

  // The migration's deletion has normally ended the forwarding, unless Pulumi's state lacks that resource.
  await Promise.all(forwardingServers.map(({ endpoint }) => removeForwarding(endpoint)));
  const removeServers = () => session.run(planRemoval(args, ensemble, facts));
  await withAllMarkedLost(runtime, { args, lost: lostHosts, log: caller.log }, removeServers);
  // An unfinished live move may have closed a server to clients. That firewall rule must not outlive the server.
  for (const server of ensemble.servers) {
    if (await isRecordedAsClosed(server)) await discardClosedState(server);
  }
  await deleteEnsembleDiscovery(runtime, args, listServerNames(ensemble));
  return listServerNames(ensemble);
}

async function requireNoMigrationNeedsEnsemble(
  runtime: RuntimeContext,
  migrations: readonly FoundMigration[],
): Promise<void> {
  const problems = migrations.flatMap((migration) =>
    checkOperation(readSituationOf(runtime.installed(), migration), {
      operation: "delete the ensemble",
      where: migration.folder,
    }),
  );
  if (problems.length === 0) return;
  // A host's fault may be the real reason: on a full disk, for example, the journal may be out of date.
  try {
    await tryHostPrerequisites(runtime);
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    problems.push(...error.problems);
  }
  throw new Refusal(problems);
}

/**
 * Finds the servers whose hosts are permanently gone. The ensemble is removed without them, so that they cannot block a rollback.
 * @throws Refusal if other hosts still see the server of a host that SSH cannot reach. It may have clients that no check has counted
 */
async function findLostServers({ servers }: Ensemble): Promise<readonly Server[]> {
  const pings = await askEach(servers, ({ host }) => pingHost(host), RETHROW_FAILED);
  const reachable = selectConfirmed(pings);
  const unreachable = selectUnknown(pings);
  // No host is left that could see whether their servers run.
  if (reachable.length === 0) throw new Refusal(reportUnknown(pings, "its server"));
  const sightings = await requestEach(unreachable, (server) => listHostsSeeing(server, reachable));
  const problems = sightings
    .filter(([, seenBy]) => seenBy.length > 0)
    .map(([server, seenBy]) => runningButUnreachableProblem(server, seenBy));
  if (problems.length > 0) throw new Refusal(problems);
  return unreachable;
}

/** Returns the names of the witnesses from whose hosts the server answers. */
async function listHostsSeeing(server: Server, witnesses: readonly Server[]): Promise<string[]> {
  const answers = await askEach(
    witnesses,
    ({ host }) => server.status({ quick: true, from: host }),
    RETHROW_FAILED,
  );
  return selectConfirmed(answers, (answer) => isProcessUp({ answer })).map(({ name }) => name);
}

/**
 * Refuses while any client is connected, directly or through a forwarded port. Connections that a server counts but its
 * host does not show are clients too. A host that has gone down meanwhile does not prevent the removal.
 */
async function requireNoClients(clients: Clients, forwardingServers: readonly Server[]): Promise<void> {
  const counts = countConnectionsByClient([
    ...clients.listed,
    ...(await listProxiedClients(forwardingServers)),
  ]);
  const problems = [...counts].map(([client, count]) => ensembleHasClientsProblem(client, count));
  for (const [name, completeness] of clients.completeness) {
    if (completeness.kind === "incomplete")
      problems.push(ensembleHasClientsProblem(`whoever else uses ${name}`, completeness.count));
    if (completeness.kind === "requestFailed")
      problems.push(unobservedProblem(name, "its clients", completeness.failure));
  }
  if (problems.length > 0) throw new Refusal(problems);
}

/**
 * Checks an ensemble that the latest move has abandoned, by copying its data away and stopping its servers for good. If somebody has
 * started them again, clients may have made writes that exist nowhere else. For any other ensemble, deleting the data is the purpose
 * of `removeData`.
 * @param ensemble excludes the hosts that are gone, because nothing is deleted on them
 * @param histories the histories of all migrations on the ensemble's hosts
 */
export async function checkRemovalLosesNoWrites(
  ensemble: Ensemble,
  histories: readonly History[],
): Promise<Problem[]> {
  const lastMoves = histories.flatMap((history) => {
    const move = history.findLastMoveTo(history.active);
    return move ? [{ history, move }] : [];
  });
  const [latest] = lastMoves.toSorted((a, b) => b.move.begun.localeCompare(a.move.begun));
  if (!latest) return [];

  // Addresses are compared, because hosts may have been renamed since.
  const { plan } = latest.move;
  const retiredAddresses = listRetiredHosts(plan).map((name) => plan.members?.[name]);
  if (!ensemble.servers.some(({ address }) => retiredAddresses.includes(address))) return [];

  const abandonedSide = getOppositeSide(latest.history.active);
  const lastCopied = findWriteBaseline(latest.history, abandonedSide);
  const laterWrites = await readWritesSince(ensemble, lastCopied);
  if (laterWrites.state === "absent") return [];
  // Logs that cannot be read may have writes, and so normally cause a refusal. The exception is a rollback that has recorded no last
  // copied transaction: it could not read these logs either, and has run only because the operator accepted their loss.
  const isLossAccepted = laterWrites.state === "unknown" && !lastCopied;
  if (isLossAccepted) return [];
  return [writesWouldBeRemovedProblem(ensemble, formatStrayWrites(laterWrites, abandonedSide))];
}

const runningButUnreachableProblem = defineProblem(
  "running-host-unreachable",
  ({ name }: Server, seenBy: readonly string[]) => ({
    where: name,
    message: `there is no SSH connection to this host, though its server runs, as ${seenBy.join(" and ")} can see.`,
    fix: "Fix the SSH connection to it, and run the same command again. Nothing was changed.",
  }),
);

const ensembleHasClientsProblem = defineProblem(
  "ensemble-has-clients",
  (address: string, connections: number) => ({
    where: address,
    message: `this client has ${formatConnectionCount(connections)} to the ensemble, whose servers would be removed.`,
    fix: "Nothing was changed. Stop the client or let it use another ensemble, then run the same command again.",
  }),
);

const writesWouldBeRemovedProblem = defineProblem(
  "writes-would-be-removed",
  (ensemble: Ensemble, writes: string) => ({
    where: formatServers(ensemble),
    message: `there are ${writes}. The other ensemble lacks any such writes, and removeData leaves no copy.`,
    fix: "Nothing was removed. Set removeData: false. If you have rolled back, also set active: source. Run pulumi up, and then pulumi destroy, which now leaves the data on the hosts.",
  }),
);
