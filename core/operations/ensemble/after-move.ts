/**
 * What a move (a migration or a rollback) leaves on a managed ensemble, and a change of the ensemble must respect: servers that
 * must stay stopped, members that are still closed to clients, and hosts that forward their client port. Changes nothing.
 */
import { listHostNames } from "../../arguments/hosts";
import { filterConcurrently } from "../../engine/concurrently";
import type { FoundMigration } from "../../migration/ownership/found-migrations";
import {
  hasOutdatedCopy,
  isAbandonedByMigration,
  isStoppedByMove,
  listRemainingConsumers,
} from "../../migration/ownership/other-migrations";
import { findForwardingSide } from "../../migration/state/forwarding";
import type { Situation } from "../../migration/state/situation";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { isRecordedAsClosed } from "../../zookeeper/server/closed";
import { formatEnableCommand } from "../../zookeeper/server/disable";
import { listServerNames, type Ensemble, type Server } from "../../zookeeper/server/ensemble";
import { listForwardingServers } from "../../zookeeper/server/forwarding-pairs";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import type { KnownInstallation } from "./lost-data";
import { isQuorumDisabled } from "./older-data";

interface StopFacts extends Pick<KnownInstallation, "isTarget"> {
  /** The migrations whose journals are on the ensemble's hosts. */
  readonly migrations: readonly FoundMigration[];
  /** The reachable hosts. */
  readonly servers: readonly ServerState[];
  /** Whether the hosts have the marker of a finalized migration. */
  readonly isFinal: boolean;
  /** Whether an interrupted restart on older data has disabled the servers. */
  isRestarting(): Promise<boolean>;
}

/**
 * A change normally starts the ensemble's stopped servers. This finds out whether a move has stopped them on purpose.
 * The first of these that applies decides:
 *
 * 1. A journal shows that a move or its consumers still have a claim on the servers: they stay stopped.
 * 2. A move has disabled them: they stay stopped.
 * 3. They may have a migration's current data: they are started.
 * 4. They have an outdated copy, or await their first one: they stay stopped. Otherwise they are started.
 *
 * @returns the reason as a clause for the operator, in which "them" is the servers; or undefined if they should be
 *   started
 */
export async function findReasonToStayStopped(
  ensemble: Ensemble,
  args: EnsembleArgs,
  facts: StopFacts,
): Promise<string | undefined> {
  // A move disables the servers that it leaves, so that they cannot start. Somebody may have enabled them by hand, so
  // the journals are asked before the servers themselves.
  const journaledReason = findReasonInJournals(args, facts.migrations);
  if (journaledReason !== undefined) return journaledReason;
  if (await isDisabledByMove(ensemble, facts)) return explainDisabledServers(args, facts);
  if (mayHaveMigratedData(facts)) return undefined;
  return findReasonToAwaitData(args, facts);
}

function findReasonInJournals(args: EnsembleArgs, migrations: readonly FoundMigration[]): string | undefined {
  const consumers = migrations.flatMap((migration) => listRemainingConsumers(args, migration));
  if (consumers.length > 0) return `${consumers.join(", ")} may still use them until repointed to the source`;
  if (migrations.some((migration) => isStoppedByMove(args, migration)))
    return "a move that is not finished starts and stops them";
  const leaving = migrations.find((migration) => isAbandonedByMigration(args, migration));
  if (leaving)
    return `the stack ${leaving.stack} has migrated their data to another ensemble. Only its rollback starts them`;
  return undefined;
}

function explainDisabledServers(args: EnsembleArgs, { isTarget }: StopFacts): string {
  const reason = "a move has left them, and their data is out of date. The next move here starts them";
  // A migration's target gets no command for enabling its servers. They would run beside the source, and accept writes
  // to an old copy of the data.
  if (isTarget) return reason;
  const byHand = formatEnableCommand({ ...args, alone: listHostNames(args.hosts).length === 1 });
  return `${reason}. To use them for something else, run on each host: ${byHand}`;
}

/** Whether a migration has brought its data to these servers, or that cannot be ruled out because no host is reachable. */
function mayHaveMigratedData({ migrations, servers, isFinal }: StopFacts): boolean {
  if (isFinal || servers.length === 0) return true;
  return migrations.some(({ history }) => history.finalized || history.active === "target");
}

/** For servers that are free to start, but do not have a migration's current data. */
function findReasonToAwaitData(
  args: EnsembleArgs,
  { migrations, servers, isTarget }: StopFacts,
): string | undefined {
  // Somebody may have enabled the servers by hand. Started beside the source, they would accept writes to an old copy.
  const members = servers.map(({ data }) => data);
  if (isTarget && migrations.some((migration) => hasOutdatedCopy(args, members, migration)))
    return "a rollback has left them, and their data is out of date. The next migration starts them";
  return args.startsWithData ? "the migration starts them with their data" : undefined;
}

async function isDisabledByMove(ensemble: Ensemble, facts: StopFacts): Promise<boolean> {
  const { isRestarting } = facts;
  // In a new installation, a disabled server is a former member of an earlier ensemble, and no sign of a move.
  if (isNewInstallation(facts)) return false;
  return (await isQuorumDisabled(ensemble)) && !(await isRestarting());
}

/** Whether no migration has run here, and fewer than half of the hosts have a configuration that lists voters. */
function isNewInstallation({ migrations, servers }: StopFacts): boolean {
  const configuredCount = servers.filter(({ voters }) => voters?.length).length;
  return migrations.every(({ history }) => history.runs.length === 0) && configuredCount < servers.length / 2;
}

/**
 * Lists the members that this change must open to clients. A live move keeps clients out of its destination with a
 * firewall rule, which its commit removes, so a member that has missed the commit is still closed. Until the migration
 * is finalized, it opens the running members itself, and only the stopped ones are listed.
 */
export function listMembersToOpen(
  ensemble: Ensemble,
  servers: readonly ServerState[],
  { state }: Situation,
): Promise<string[]> {
  const candidates = servers
    .filter(({ mode }) => state === "finalized" || (state === "migrated" && mode === "down"))
    .map(({ name }) => name);
  return filterConcurrently(candidates, (name) => isRecordedAsClosed(ensemble.server(name)));
}

/**
 * Lists the members whose forwarding this change must remove. After a rollback, the members' hosts forward their client
 * port to the source, and a host that was down when that ended still does. Until the migration is finalized, it repairs
 * that itself. Nothing is listed if a later migration needs these hosts to forward.
 * @param servers the members whose hosts forward their client port
 */
export function listDivertedMembers(
  servers: readonly Server[],
  migrations: readonly FoundMigration[],
  { state }: Situation,
): string[] {
  const isForwardingStillNeeded = migrations.some(({ history }) => findForwardingSide(history) === "target");
  return state === "finalized" && !isForwardingStillNeeded ? listServerNames({ servers }) : [];
}

/**
 * Finds the members whose hosts forward their client port since a rollback, and tells the runtime to expect that. The source
 * answers at those addresses, and must not be taken for the members.
 */
export async function detectForwarding(
  runtime: RuntimeContext,
  migrations: readonly FoundMigration[],
): Promise<Server[]> {
  const routes = migrations.flatMap(({ history }) => history.runs.flatMap(({ plan }) => plan.route ?? []));
  if (!routes.some(({ to, forwards }) => forwards && to === "source")) return [];
  const forwarding = await listForwardingServers(runtime.ensemble("target"));
  if (forwarding.length > 0) runtime.expectForwarding();
  return forwarding;
}
