/**
 * Decides how a move treats the meta servers ("metas") of a Pegasus cluster. That depends on the consumer's `method`,
 * and also on the move. The checks, the preview and the plan all follow these answers. Pure.
 */
import { movesWholeEnsemble } from "../../engine/route";
import type { PegasusMove } from "./facts";

/** Whether the metas are restarted one at a time. Otherwise all of them are stopped while the metadata moves. */
export function restartsOneAtATime({ consumer, route, facts, staleHosts }: PegasusMove): boolean {
  // The data is already at the destination in a repair of single hosts (`staleHosts`), and after a move that left the
  // metas running, as for a cluster that was declared only afterwards.
  if (staleHosts || facts.unfencedMove?.to === route.to) return true;
  // While the old addresses are forwarded, the old and the new `hosts_list` lead to the same ensemble.
  return consumer.method !== "recover" && route.forwards === true;
}

/**
 * Whether the metadata is copied between two ensembles that both keep serving. A meta that starts on the old ensemble
 * after the copy then makes the copy stale. This applies even if no meta ever led there, because the files may be only
 * partly edited. A recovery is unaffected, since it uses only the replica servers' data.
 */
export function canCopyBeOutdated({ consumer, route }: PegasusMove): boolean {
  return consumer.method !== "recover" && !movesWholeEnsemble(route);
}

/** Whether the cluster already works on the destination, so that only the files on some hosts have to be corrected. */
export function isRepair({ staleHosts }: PegasusMove): boolean {
  return staleHosts !== undefined;
}
