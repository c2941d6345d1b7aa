/**
 * What `pulumi destroy` does for a `ZooKeeperEnsemble`:
 *
 * 1. Leave the ensemble running if it belongs to a finalized migration, and refuse if an open migration still needs it.
 * 2. Leave out the _lost_ hosts. A host is lost if SSH cannot reach it, and no other member sees its server running.
 * 3. Refuse if clients are connected, or if `removeData` would delete writes that exist nowhere else.
 * 4. Uninstall the servers, and remove what migrations have left on their hosts.
 */
import { listHostNames } from "../../arguments/hosts";
import { defineProblem, MigrationError, Refusal, requireNoProblems, type Problem } from "../../engine/errors";
import { unobservedProblem } from "../../engine/unknown-answers";
import { getMigrationDirectory } from "../../journal/state-directory";
import { deleteEnsembleDiscovery } from "../../migration/discovery/discover-ensemble";
import { forgetFinalizedMigrations, readFinalizedIds } from "../../migration/discovery/finalized-marks";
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
import { observeEnsemble } from "../../zookeeper/observation/observe";
import { listProxiedClients } from "../../zookeeper/observation/proxy-connections";
import { discardClosedState, isRecordedAsClosed } from "../../zookeeper/server/closed";
import { listServerNames, type Ensemble, type Server } from "../../zookeeper/server/ensemble";
import { removeForwarding } from "../../zookeeper/server/forwarding-rules";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { findLostServers } from "../../zookeeper/steps/install/lost-servers";
import { planRemoval } from "../../zookeeper/steps/install/plan-removal";
import { withEnsembleRuntime } from "./ensemble-runtime";
import { detectAndExpectForwarding } from "./missed-cutover";
import { checkRemovalLosesNoWrites } from "./removed-data";
import { withAllMarkedLost } from "./server-ids";
import { withEnsembleSession } from "./session";
import { readSituationOf } from "./situation";

const FINALIZED_MESSAGE =
  "the migration to this ensemble is finalized, so the ensemble keeps running. " +
  "To manage or uninstall it, run pulumi up with a program that has this ensemble and no migration.";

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
    const finalizedIds = await readFinalizedIds(opened);
    if (finalizedIds.length > 0 && !isIndependent) {
      caller.log(FINALIZED_MESSAGE);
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
      await checkAndRemove(session, { args, finalizedIds }, caller);
      return true;
    });
  });
}

/** What is to be uninstalled, as the checks have found it. */
interface Removal {
  readonly args: EnsembleArgs;
  /** The finalized migration to this ensemble, as each host's mark names it. */
  readonly finalizedIds: readonly string[];
  /** The members, without the lost hosts. */
  readonly ensemble: Ensemble;
  readonly facts: Awaited<ReturnType<typeof observeEnsemble>>;
  readonly lostHosts: readonly string[];
  /** The members whose hosts forward their client port to the source, since a rollback. */
  readonly forwardingServers: readonly Server[];
}

async function checkAndRemove(
  session: Session,
  { args, finalizedIds }: Pick<Removal, "args" | "finalizedIds">,
  caller: Caller,
): Promise<void> {
  const { runtime } = session;
  // A mark overrules the journal, whose host may have been down at the end of the migration.
  const finalizedFolders = finalizedIds.map(getMigrationDirectory);
  const migrations = (await findMigrationsOfEnsemble(runtime, args)).filter(
    ({ folder }) => !finalizedFolders.includes(folder),
  );
  await requireNoMigrationNeedsEnsemble(runtime, migrations);
  // At a forwarded address, the source answers. This call also keeps the later observations from taking the source for a member.
  const forwardingServers = await detectAndExpectForwarding(runtime, migrations);

  const { ensemble, lostHosts } = await leaveOutLostHosts(runtime.ensemble("target"), caller);

  const facts = await observeEnsemble(ensemble);
  await requireNoClients(await observeClients(ensemble, facts), forwardingServers);
  if (args.removeData) {
    const histories = migrations.map(({ history }) => history);
    requireNoProblems(await checkRemovalLosesNoWrites(ensemble, histories));
  }

  await uninstall(session, { args, finalizedIds, ensemble, facts, lostHosts, forwardingServers }, caller);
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
  throw new Refusal([...problems, ...(await listHostFaults(runtime))]);
}

async function listHostFaults(runtime: RuntimeContext): Promise<readonly Problem[]> {
  try {
    await tryHostPrerequisites(runtime);
    return [];
  } catch (error) {
    if (!(error instanceof MigrationError)) throw error;
    return error.problems;
  }
}

async function leaveOutLostHosts(
  declared: Ensemble,
  caller: Caller,
): Promise<Pick<Removal, "ensemble" | "lostHosts">> {
  const lostHosts = listServerNames({ servers: await findLostServers(declared) });
  for (const name of lostHosts)
    caller.log(`${name}  gone: the others are removed without it. What was installed on it stays there.`);
  const remainingHosts = listServerNames(declared).filter((name) => !lostHosts.includes(name));
  return { ensemble: declared.selectServers(remainingHosts), lostHosts };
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

async function uninstall(
  session: Session,
  { args, finalizedIds, ensemble, facts, lostHosts, forwardingServers }: Removal,
  caller: Caller,
): Promise<void> {
  const { runtime } = session;
  // The migration's deletion has normally ended the forwarding, unless Pulumi's state lacks that resource.
  await Promise.all(forwardingServers.map(({ endpoint }) => removeForwarding(endpoint)));

  // The hosts keep a record of the lost members, whose server ids stay reserved. Any host may get lost during the removal, so all
  // members are recorded as lost beforehand, and afterwards only `lostHosts` stay so.
  const removeServers = () => session.run(planRemoval(args, ensemble, facts));
  await withAllMarkedLost(runtime, { args, lost: lostHosts, log: caller.log }, removeServers);

  // An unfinished live move may have closed a server to clients. That firewall rule must not outlive the server.
  for (const server of ensemble.servers) {
    if (await isRecordedAsClosed(server)) await discardClosedState(server);
  }
  await deleteEnsembleDiscovery(runtime, args, listServerNames(ensemble));
  await forgetFinalizedMigrations(runtime, listServerNames(ensemble), finalizedIds);
}

const ensembleHasClientsProblem = defineProblem(
  "ensemble-has-clients",
  (address: string, connections: number) => ({
    where: address,
    message: `this client has ${formatConnectionCount(connections)} to the ensemble, whose servers would be removed.`,
    fix: "Nothing was changed. Stop the client or let it use another ensemble, then run the same command again.",
  }),
);
