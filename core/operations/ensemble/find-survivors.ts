/**
 * Selects the _survivors_ of a managed ensemble that has lost its majority: the reachable servers whose files descend from the
 * ensemble's data, so that it may restart on them. Changes nothing.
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
import { hasEmptiedFiles } from "../../zookeeper/server/lineage";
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
  const unlistedHosts = listUnlistedHosts(roster, servers);
  const journaledAddresses = await listMembersOfInterruptedChanges(runtime);
  // An interrupted restart may have rewritten zoo.cfg, so the survivors that it has recorded (its `donors`) are used instead.
  if (cause.kind === "interrupted" && !cause.earlier.restores) return cause.earlier.donors;

  // A host that an interrupted change has added may have the newest data, even if only the lost members list it in zoo.cfg.
  const wasBeingAdded = (name: string) =>
    journaledAddresses.includes(getHostAddress(roster.args.hosts, name));
  const newHosts = unlistedHosts.filter((name) => !wasBeingAdded(name));
  return servers.map(({ name }) => name).filter((name) => !newHosts.includes(name));
}

/** Lists the addresses of the members that the unfinished rolling changes were going to have. */
async function listMembersOfInterruptedChanges(runtime: RuntimeContext): Promise<string[]> {
  const addresses: string[] = [];
  for (const { plan } of await readUnfinishedRuns(runtime)) {
    if (plan.operation.kind !== "install" || stageOlderData.isIn(plan)) continue;
    addresses.push(...(plan.operation.members ?? []));
  }
  return addresses;
}

/**
 * Whether the server has the data of one of these restarts, and has not served since. A server can serve only after an election,
 * which opens the next epoch. So files that are still in the restart's own epoch have not been used.
 */
export function hasUnusedCopy({ data }: ServerState, restarts: readonly OlderData[]): boolean {
  const fileEpoch = getEpoch(data.fileZxid ?? 0n);
  return restarts.some(({ epoch }) => BigInt(epoch) === fileEpoch);
}

/** Whether the server's files descend from the data of every migration to this ensemble. */
async function hasMigratedData(
  { runtime, roster, migrations }: EnsembleObservation,
  { name, data }: ServerState,
): Promise<boolean> {
  const { fileZxid = 0n } = data;
  const files = await listServerFiles(runtime.host(name), roster.args);
  return listMigratedBaselines(roster.args, migrations).every((baseline) => {
    const hasReachedSeed = fileZxid >= (baseline.seed?.zxid ?? 0n);
    // Elections raise the zxid of a server that has restarted empty too, so the names of its files are also examined.
    return hasReachedSeed && !hasEmptiedFiles(files, fileZxid, baseline);
  });
}
