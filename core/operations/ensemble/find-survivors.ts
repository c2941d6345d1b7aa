/**
 * A managed ensemble has lost its majority, and is to restart on the newest data that is left. Not every server with files qualifies:
 * a new host may have files of another ensemble, and a wiped member may have started afresh. This file selects the _survivors_, the
 * reachable servers whose files descend from the ensemble's data. Changes nothing.
 *
 * For each server, the first rule that applies decides:
 * 1. It survives if an earlier restart on older data has given it that data, and it has not served since.
 * 2. It does not if it was no member, or has no transactions.
 * 3. It does not if it lacks the data that a migration has brought, because it has restarted empty since.
 * 4. Otherwise it survives.
 */
import { filterConcurrently } from "../../engine/concurrently";
import { getHostAddress } from "../../zookeeper/config/args";
import { getEpoch } from "../../zookeeper/protocol/files/zxid-order";
import { listServerFiles } from "../../zookeeper/server/data/data-directory";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { isEmptiedAndNotRefilled } from "../../zookeeper/server/lineage";
import { hasTransactions } from "../../zookeeper/server/member-data";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import type { OlderData } from "../../zookeeper/steps/older-data/older-data";
import { stageOlderData } from "../../zookeeper/steps/older-data/stage";
import { listUnlistedHosts } from "./member-lists";
import { listMigratedBaselines } from "./migrated-data";
import type { EnsembleObservation } from "./observe-hosts";
import { readUnfinishedRuns } from "./read-runs";
import type { MajorityLossCause } from "./restart-cause";

/** @param earlierRestarts the restarts on older data that the journal has, whether finished or not */
export async function findSurvivors(
  observation: EnsembleObservation,
  cause: MajorityLossCause,
  earlierRestarts: readonly OlderData[],
): Promise<Ensemble> {
  const { runtime, servers } = observation;
  const members = await listMembersBeforeLoss(observation, cause);
  const survivors = await filterConcurrently(servers, async (server) => {
    if (hasUnusedCopy(server, earlierRestarts)) return true;
    if (!members.includes(server.name) || !hasTransactions(server.data)) return false;
    return hasMigratedData(observation, server);
  });
  return runtime.ensemble("target").selectServers(survivors.map(({ name }) => name));
}

/** Lists the names of the servers that were members when the majority was lost. */
async function listMembersBeforeLoss(
  { runtime, roster, servers }: EnsembleObservation,
  cause: MajorityLossCause,
): Promise<readonly string[]> {
  const addressesOfUnfinishedChanges = await listMembersOfUnfinishedChanges(runtime);

  // An earlier attempt to recover from this loss may have rewritten zoo.cfg before it was interrupted. So the survivors that the attempt
  // has recorded, its `donors`, are used instead. The restore of a backup (`restores` has its id) has recorded no survivors.
  const wasRecoveryInterrupted = cause.kind === "interrupted" && !cause.earlier.restores;
  if (wasRecoveryInterrupted) return cause.earlier.donors;

  const unlistedHosts = listUnlistedHosts(roster, servers);
  const isListedInZooCfg = (name: string) => !unlistedHosts.includes(name);
  // A host that an interrupted change has added may have the newest data, even if only the lost members list it in zoo.cfg.
  const wasBeingAdded = (name: string) =>
    addressesOfUnfinishedChanges.includes(getHostAddress(roster.args.hosts, name));
  return servers.map(({ name }) => name).filter((name) => isListedInZooCfg(name) || wasBeingAdded(name));
}

/** Lists the addresses of the members that the unfinished rolling changes were going to have. */
async function listMembersOfUnfinishedChanges(runtime: RuntimeContext): Promise<string[]> {
  const addresses: string[] = [];
  for (const { plan } of await readUnfinishedRuns(runtime)) {
    if (plan.operation.kind !== "install") continue;
    const isRestartOnOlderData = stageOlderData.isIn(plan);
    if (!isRestartOnOlderData) addresses.push(...(plan.operation.members ?? []));
  }
  return addresses;
}

/**
 * Whether the server has the data of one of these restarts, and has not served since. Each restart on older data stamps that data with
 * a new epoch of its own. A server can serve only after an election, which opens the next epoch. So files that are still in the
 * restart's epoch have not been used.
 */
export function hasUnusedCopy({ data }: ServerState, restarts: readonly OlderData[]): boolean {
  const fileEpoch = getEpoch(data.fileZxid ?? 0n);
  return restarts.some(({ epoch }) => BigInt(epoch) === fileEpoch);
}

/**
 * Whether the server's files descend from the data of every migration to this ensemble. A migration's journal records a _baseline_ for
 * that: the zxid of the seed, and the last zxid that the ensemble is known to have acknowledged.
 */
async function hasMigratedData(
  { runtime, roster, migrations }: EnsembleObservation,
  { name, data }: ServerState,
): Promise<boolean> {
  const { fileZxid = 0n } = data;
  const files = await listServerFiles(runtime.host(name), roster.args);
  return listMigratedBaselines(roster.args, migrations).every((baseline) => {
    const hasReachedSeed = fileZxid >= (baseline.seed?.zxid ?? 0n);
    // Elections raise the zxid of a server that has restarted empty too, so the names of its files are also examined.
    return hasReachedSeed && !isEmptiedAndNotRefilled(files, fileZxid, baseline);
  });
}
