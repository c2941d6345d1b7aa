/**
 * Adds what a migration's saved values (`saved-values.ts`) lack about single hosts: the supervisor that runs a host's
 * server, such as systemd, or the host's server id. Both are saved by host name, so they are missing for a host that
 * has been renamed since, or that was lost during the move and has come back.
 */
import { listHostNames } from "../../arguments/hosts";
import type { Connections } from "../../host/contract";
import type { WrittenEnsemble } from "../../zookeeper/config/args";
import { isManaged } from "../../zookeeper/config/target";
import type { DiscoveredTarget } from "../../zookeeper/discovery/discovered-values";
import { discoverMissingSupervisors } from "../../zookeeper/observation/discover";
import type { WrittenMigration } from "../inputs/args";
import { requestsWholeEnsemble } from "../inputs/route";
import type { Discovery } from "../session/process-state";
import { discoverEnsembleValues } from "./discover-ensemble";
import { getEnsembleHosts } from "./ensemble-hosts";

/** If anything is added, the result has `isAmended`, which makes the next move save it (`saveAmendedDiscovery`). */
export async function addMissingHostValues(
  runtime: Connections,
  written: WrittenMigration,
  saved: Discovery,
): Promise<Discovery> {
  const addedToTarget = await discoverMissingTargetValues(runtime, written, saved.target);
  const addedToSource = await discoverMissingSourceValues(runtime, written, saved.source);
  if (!addedToTarget && !addedToSource) return saved;
  return {
    source: { ...saved.source, ...addedToSource },
    target: { ...saved.target, ...addedToTarget },
    isAmended: true,
  };
}

/** @returns undefined if there is nothing to add */
async function discoverMissingTargetValues(
  runtime: Connections,
  written: WrittenMigration,
  saved: DiscoveredTarget,
): Promise<Partial<DiscoveredTarget> | undefined> {
  const { target } = written;
  if (isManaged(target)) return discoverMissingServerIds(runtime, target, saved);
  // Only a move of the whole ensemble stops and starts the target's servers, and so needs their supervisors.
  if (!requestsWholeEnsemble(written)) return undefined;
  return discoverMissingSupervisors(getEnsembleHosts(runtime, target), target, saved);
}

/** @returns undefined if there is nothing to add */
async function discoverMissingServerIds(
  runtime: Connections,
  target: WrittenEnsemble,
  { installedIds: savedIds, addressRecord }: DiscoveredTarget,
): Promise<Partial<DiscoveredTarget> | undefined> {
  if (!savedIds) return undefined;
  const hasEveryId = listHostNames(target.hosts).every((name) => Object.hasOwn(savedIds, name));
  if (hasEveryId) return undefined;
  const { installedIds } = await discoverEnsembleValues(runtime, target, { addressRecord });
  return installedIds ? { installedIds } : undefined;
}

/** @returns undefined if there is nothing to add */
async function discoverMissingSourceValues(
  runtime: Connections,
  { source }: WrittenMigration,
  saved: Discovery["source"],
): Promise<Partial<Discovery["source"]> | undefined> {
  if (isManaged(source)) return undefined;
  return discoverMissingSupervisors(getEnsembleHosts(runtime, source), source, saved);
}
