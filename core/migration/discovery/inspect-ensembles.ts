/**
 * Inspects the hosts of a migration's two ensembles for the values that the user has left out. `discover.ts` does this
 * only while the source has the data: before the first move, and after a rollback or an undo. At other times it uses
 * the values that the move has saved.
 *
 * The target is inspected before the source, so that the same error is reported every time if both fail. To save time,
 * the source's reads are started first all the same. Their results wait in discovery's cache of reads.
 */
import { prefetch } from "../../engine/observation";
import type { Connections } from "../../host/contract";
import type { WrittenEnsemble } from "../../zookeeper/config/args";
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

/** The values that the move has `saved` stand in for whatever a stopped server cannot show. */
export async function inspectAfterRollback(
  runtime: Connections,
  written: WrittenMigration,
  { saved, history }: { readonly saved: Discovery; readonly history: History },
): Promise<Discovery> {
  const areServersBorrowed = Boolean(readCustody(history)?.borrowedServers);
  prefetchSource(runtime, written);
  const target =
    areServersBorrowed && !isManaged(written.target)
      ? await inspectBorrowedTarget(runtime, written.target, saved.target)
      : await inspectTarget(runtime, written, saved.target);
  const source = await inspectSource(runtime, written, saved);
  // The journal's id depends on the target's `origin` (`ids.ts`). If the inspection reports none, as for a target that
  // has been removed, the saved origin is kept, so that the migration still finds its journal.
  return { source, target: { origin: saved.target.origin, ...target } };
}

/** Fills the cache with the reads that {@link inspectSource} will make. */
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
  if (isManaged(source))
    return discoverEnsembleValues(runtime, source, { addressRecord: saved?.target.addressRecord });
  return discoverExistingEnsemble(getEnsembleHosts(runtime, source), source, saved?.source);
}

function inspectTarget(
  runtime: Connections,
  { target }: WrittenMigration,
  saved?: DiscoveredTarget,
): Promise<DiscoveredTarget> {
  if (isManaged(target))
    return discoverEnsembleValues(runtime, target, { addressRecord: saved?.addressRecord });
  return discoverExistingTarget(runtime, target, saved);
}

/**
 * For an existing target whose servers the migration has borrowed, and not yet handed back to their owner. These servers
 * are stopped or firewalled, and their hosts may forward the client port to the source. An inspection would find
 * nothing, or the source's answers. So the saved values are kept, and only a missing *supervisor* is looked up, which is
 * the program that runs a host's server, such as systemd.
 */
async function inspectBorrowedTarget(
  runtime: Connections,
  target: Exclude<WrittenMigration["target"], WrittenEnsemble>,
  saved: DiscoveredTarget,
): Promise<DiscoveredTarget> {
  const supervisors = await discoverMissingSupervisors(getEnsembleHosts(runtime, target), target, saved);
  // `isTakenOver` tells the preflight checks that we have stopped these servers, so that it is no fault if they are down.
  return { ...saved, isTakenOver: true, ...supervisors };
}
