/**
 * Tells whether a migration whose journal was found on our hosts (`found-migrations.ts`) is about one of our ensembles,
 * and whether a host in its plan is one of our members. The migration may belong to another stack, whose arguments we do
 * not have. So the answers come from three fields of its plans:
 * - `endpoints`: the `address:port` of the servers on each side.
 * - `places`: the ports and directories of both sides as JSON texts, under keys such as `target.dataDir`.
 * - `members`: the address of each host that the plan names.
 *
 * Pure.
 */
import type { ActiveSide } from "../../engine/operation";
import type { Plan } from "../../engine/step";
import type { Hosts } from "../../host/contract";
import { joinHostAndPort, splitHostAndPort } from "../../host/host-and-port";
import { getHostAddress, type EnsembleArgs } from "../../zookeeper/config/args";
import { listEndpoints } from "../inputs/sides";
import type { History } from "../state/history";

/**
 * The arguments that identify an ensemble: its hosts, and the port and directory from which `getEnsembleId` is derived.
 */
export type EnsembleIdentity = Pick<EnsembleArgs, "hosts" | "clientPort" | "dataDir">;

/** The part of a `FoundMigration` that is compared. */
interface FoundJournal {
  readonly history: History;
  /** The names of our hosts on which the journal was found. */
  readonly hosts: readonly string[];
}

/**
 * Whether the ensemble is the migration's source or its target. It may also be if no plan has recorded the ensembles
 * yet.
 */
export function mayInvolveEnsemble(journal: FoundJournal, ensemble: EnsembleIdentity): boolean {
  const plan = findLastPlanWithPlaces(journal);
  if (!plan) return true;
  return isTargetOf(plan, ensemble) || isSourceOf(journal, ensemble);
}

function findLastPlanWithPlaces({ history }: FoundJournal): Plan | undefined {
  return history.runs.findLast(({ plan }) => plan.places)?.plan;
}

/**
 * A managed target is recognized by its port and directory. Its hosts are not compared, because its members may have
 * changed since, and because the journal was found on our hosts in the first place.
 */
function isTargetOf(plan: Plan, { clientPort, dataDir }: EnsembleIdentity): boolean {
  const recorded = readRecordedPlaces(plan, "target");
  return (
    recorded.clientPortJson === JSON.stringify(clientPort) && recorded.dataDirJson === JSON.stringify(dataDir)
  );
}

function readRecordedPlaces({ places }: Plan, side: ActiveSide) {
  return { clientPortJson: places?.[`${side}.clientPort`], dataDirJson: places?.[`${side}.dataDir`] };
}

/** A source is recognized by its endpoints, because another stack may know its directory by another path. */
export function isSourceOf(journal: FoundJournal, ensemble: EnsembleIdentity): boolean {
  const { source } = listRecordedEndpoints(journal, ensemble.hosts);
  return listEndpoints(ensemble).some((endpoint) => source.includes(endpoint));
}

/**
 * Returns the `address:port` of the migration's servers on each side, including the other addresses by which we know
 * them.
 */
export function listRecordedEndpoints(journal: FoundJournal, ourHosts: Hosts): Record<ActiveSide, string[]> {
  const plan = findLastPlanWithPlaces(journal);
  if (!plan) return { source: [], target: [] };
  // Nothing tells on which side the host of an alias is, so each alias is added to both sides. If both have the same
  // port, a target's host thus passes for a source's too. That errs on the side of caution: a false match can make us
  // refuse an operation or leave servers stopped, whereas a missed match could let two stacks use the same servers.
  const aliases = listAliases(journal, plan, ourHosts);
  return {
    source: listEndpointsOfSide(plan, "source", aliases),
    target: listEndpointsOfSide(plan, "target", aliases),
  };
}

/**
 * An *alias* is an address by which we know one of the migration's hosts, but which its plan lacks. For example, the
 * other stack has declared the host as `10.0.0.1`, and we have declared it as `zk1.example.com`. That it is the same
 * machine shows only in the journal being there.
 */
function listAliases({ hosts: hostsWithJournal }: FoundJournal, plan: Plan, ourHosts: Hosts): string[] {
  const recordedEndpoints = Object.values(plan.endpoints ?? {}).flat();
  const recordedAddresses = recordedEndpoints.map((endpoint) => splitHostAndPort(endpoint)[0]);
  return hostsWithJournal
    .filter((name) => name in ourHosts)
    .map((name) => getHostAddress(ourHosts, name))
    .filter((address) => !recordedAddresses.includes(address));
}

function listEndpointsOfSide(plan: Plan, side: ActiveSide, aliases: readonly string[]): string[] {
  const recorded = plan.endpoints?.[side] ?? [];
  // The JSON text of a number is just its digits, such as `2181`, so it can be used as it is.
  const { clientPortJson: port } = readRecordedPlaces(plan, side);
  if (port === undefined) return [...recorded];
  return [...recorded, ...aliases.map((address) => joinHostAndPort(address, port))];
}

/** The lenient test of whether a host in a plan is a member of the ensemble. Its name or its address may have changed since. */
export function isMemberByNameOrAddress(
  ensemble: EnsembleIdentity,
  plan: Plan,
  hostNameInPlan: string,
): boolean {
  return hostNameInPlan in ensemble.hosts || isMemberByAddress(ensemble, plan, hostNameInPlan);
}

/** The strict test, for when a false match is harmful: another stack may use our host names for other machines. */
export function isMemberByAddress(
  { hosts }: EnsembleIdentity,
  { members }: Plan,
  hostNameInPlan: string,
): boolean {
  return Object.keys(hosts).some((name) => getHostAddress(hosts, name) === members?.[hostNameInPlan]);
}
