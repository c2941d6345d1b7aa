/**
 * Inspects the hosts of a migration's two ensembles for the values that the user has left out. `discover.ts` does this
 * only while the source has the data: before the first move, and after a rollback or an undo. At other times it uses
 * the values that the move has saved.
 */
import { prefetch } from "../../engine/observation";
import type { Connections } from "../../host/contract";
import { isManaged } from "../../zookeeper/config/target";
import type { DiscoveredTarget } from "../../zookeeper/discovery/discovered-values";
import {
  discoverExistingEnsemble,
  discoverExistingTarget,
  discoverMissingSupervisors,
} from "../../zookeeper/observation/discover";
import type { WrittenMigration } from "../inputs/args";
import type { Discovery } from "../session/process-state";
import { readCustody } from "../state/custody";
import type { History } from "../state/history";
import { discoverEnsembleValues } from "./discover-ensemble";
import { getEnsembleHosts } from "./ensemble-hosts";

export async function inspectBeforeFirstMove(
  runtime: Connections,
  written: WrittenMigration,
): Promise<Discovery> {
  prefetchSource(runtime, written);
  const target = await inspectTarget(runtime, written);
  const source = await inspectSource(runtime, written);
  return { source, target };
}

/** @param earlier.saved the values that the move has saved, which stand in for what a stopped server cannot show */
export async function inspectAfterRollback(
  runtime: Connections,
  written: WrittenMigration,
  { saved, history }: { readonly saved: Discovery; readonly history: History },
): Promise<Discovery> {
  const areTargetServersInCustody = Boolean(readCustody(history)?.borrowedServers);
  prefetchSource(runtime, written);
  const target = areTargetServersInCustody
    ? await inspectTargetInCustody(runtime, written, saved.target)
    : await inspectTarget(runtime, written, saved.target);
  const source = await inspectSource(runtime, written, saved);
  // The journal's id depends on the target's `origin` (`ids.ts`). If the inspection reports none, as for a target that
  // has been removed, the saved origin is kept, so that the migration still finds its journal.
  return { source, target: { origin: saved.target.origin, ...target } };
}

/**
 * Starts the source's reads, so that they overlap with the target's. {@link inspectSource} later gets their results.
 */
function prefetchSource(runtime: Connections, { source }: WrittenMigration): void {
  if (isManaged(source)) return;
  prefetch(() => discoverExistingEnsemble(getEnsembleHosts(runtime, source), source));
}

function inspectSource(
  runtime: Connections,
  { source }: WrittenMigration,
  saved?: Discovery,
): Promise<Discovery["source"]> {
  // The address record covers both ensembles, and is saved among the target's values.
  if (isManaged(source)) return discoverEnsembleValues(runtime, source, saved?.target.addressRecord);
  return discoverExistingEnsemble(getEnsembleHosts(runtime, source), source, saved?.source);
}

function inspectTarget(
  runtime: Connections,
  { target }: WrittenMigration,
  saved?: DiscoveredTarget,
): Promise<DiscoveredTarget> {
  if (isManaged(target)) return discoverEnsembleValues(runtime, target, saved?.addressRecord);
  return discoverExistingTarget(runtime, target, saved);
}

/**
 * Until the servers of an existing target are handed back to their owner, they are stopped or firewalled, and their
 * hosts may forward the client port to the source. An inspection would find nothing, or the source's answers. So the
 * saved values are kept, and only the supervisors that they lack are looked up.
 */
async function inspectTargetInCustody(
  runtime: Connections,
  written: WrittenMigration,
  saved: DiscoveredTarget,
): Promise<DiscoveredTarget> {
  const { target } = written;
  if (isManaged(target)) return inspectTarget(runtime, written, saved);
  const supervisors = await discoverMissingSupervisors(getEnsembleHosts(runtime, target), target, saved);
  return { ...saved, isTakenOver: true, ...supervisors };
}
