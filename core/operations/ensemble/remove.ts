/** What `pulumi destroy` does for a `ZooKeeperEnsemble`: checks that nobody needs the ensemble any more, and uninstalls it. */
import { listHostNames } from "../../arguments/hosts";
import { defineProblem, MigrationError, Refusal, requireNoProblems } from "../../engine/errors";
import { unobservedProblem } from "../../engine/unknown-answers";
import { deleteEnsembleDiscovery } from "../../migration/discovery/discover-ensemble";
import { findMigrationsOfEnsemble, type FoundMigration } from "../../migration/ownership/found-migrations";
import { tryHostPrerequisites } from "../../migration/preflight/hosts/try-hosts";
import { formatPreviousOwnerMessage } from "../../migration/session/owner";
import type { Caller } from "../../migration/session/progress";
import { collectEnsembleSecrets } from "../../migration/session/secrets";
import type { Session } from "../../migration/session/session";
import { checkOperation } from "../../migration/state/allowed-operations";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import {
  countConnectionsByClient,
  formatConnectionCount,
  observeClients,
  type Clients,
} from "../../zookeeper/observation/clients";
import { listProxiedClients } from "../../zookeeper/observation/forwarded-clients";
import { observeEnsemble } from "../../zookeeper/observation/observe";
import { discardClosedState, isRecordedAsClosed } from "../../zookeeper/server/closed";
import { listServerNames, type Server } from "../../zookeeper/server/ensemble";
import { removeForwarding } from "../../zookeeper/server/forwarding-rules";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { findLostServers } from "../../zookeeper/steps/install/lost-servers";
import { planRemoval } from "../../zookeeper/steps/install/plan-removal";
import { withEnsembleRuntime } from "./ensemble-runtime";
import { detectAndExpectForwarding } from "./missed-cutover";
import { checkRemovalLosesNoWrites } from "./removed-data";
import { withAllMarkedLost } from "./server-ids";
import { withEnsembleSession } from "./session";
import { isFinalized, readSituationOf } from "./situation";

/**
 * Stops and removes the ensemble. Hosts that are gone for good are left out. Its data stays, unless `removeData` is
 * set.
 * @returns false when nothing was removed: its migration is finalized, or another resource owns the ensemble
 * @throws Refusal when its owner is unknown, clients are connected, a migration has its data on this ensemble, or
 *   `removeData` would delete writes
 */
export async function removeEnsemble(args: EnsembleArgs, caller: Caller): Promise<boolean> {
  return withEnsembleRuntime(args, async (opened) => {
    if (await isFinalized(opened)) {
      caller.log("the migration to this ensemble is finalized: it stays as it is");
      return false;
    }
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
      await checkAndRemove(session, args, caller);
      return true;
    });
  });
}

async function checkAndRemove(session: Session, args: EnsembleArgs, caller: Caller): Promise<void> {
  const { runtime } = session;
  const migrations = await findMigrationsOfEnsemble(runtime, args);
  await requireRemovalAllowed(runtime, migrations);
  const forwardingServers = await detectAndExpectForwarding(runtime, migrations);

  const declared = runtime.ensemble("target");
  const goneHosts = listServerNames({ servers: await findLostServers(declared) });
  for (const name of goneHosts)
    caller.log(`${name}  gone: the others are removed without it. What was installed on it stays there.`);
  const ensemble = declared.selectServers(
    listServerNames(declared).filter((name) => !goneHosts.includes(name)),
  );

  const facts = await observeEnsemble(ensemble);
  await requireNoClients(await observeClients(ensemble, facts), forwardingServers);
  if (args.removeData) {
    const histories = migrations.map(({ history }) => history);
    requireNoProblems(await checkRemovalLosesNoWrites(ensemble, histories));
  }

  // The migration's deletion has normally ended the forwarding, unless Pulumi's state lacks that resource.
  await Promise.all(forwardingServers.map(({ endpoint }) => removeForwarding(endpoint)));
  await withAllMarkedLost(runtime, { args, lost: goneHosts, log: caller.log }, () =>
    session.run(planRemoval(args, ensemble, facts)),
  );
  // A server is "closed" if a live move has set up a firewall rule that keeps clients out of it.
  for (const server of ensemble.servers) {
    if (await isRecordedAsClosed(server)) await discardClosedState(server);
  }
  await deleteEnsembleDiscovery(runtime, args, listServerNames(ensemble));
}

/**
 * Refuses to remove an ensemble that a migration still uses. The refusal also names the hosts' faults, because the journal
 * on a full disk may be out of date.
 */
async function requireRemovalAllowed(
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
  await tryHostPrerequisites(runtime).catch((error: unknown) => {
    if (!(error instanceof MigrationError)) throw error;
    problems.push(...error.problems);
  });
  throw new Refusal(problems);
}

/**
 * Refuses while any client is connected, directly or through a forwarded port. Connections that a server counts but its
 * host does not show are clients too. A host that is down does not prevent the removal.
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

const ensembleHasClientsProblem = defineProblem(
  "ensemble-has-clients",
  (address: string, connections: number) => ({
    where: address,
    message: `this client has ${formatConnectionCount(connections)} to the ensemble, whose servers would be removed.`,
    fix: "Nothing was changed. Stop the client or let it use another ensemble, then run the same command again.",
  }),
);
