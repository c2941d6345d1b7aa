/**
 * If hosts are down while a move is undone, the undo ends without them. The action `tidy` later finishes the undo on those hosts.
 * The journal asks for that action for as long as they stay down, so the preview and Pulumi's diff count it as work only once one of
 * the hosts is back.
 */
import type { Run } from "../../engine/journal";
import { findReachable } from "../../host/reachable";
import type { MigrationContext } from "../../migration/state/context";
import type { Action } from "../../migration/state/next";

/** @returns the move that the first action is to tidy, if one of the hosts that have missed its undo is reachable */
export async function findRunToTidyNow(
  { runtime }: MigrationContext,
  [firstAction]: readonly Action[],
): Promise<Run | undefined> {
  if (firstAction?.kind !== "tidy") return undefined;
  const awaitingUndo = listHostsAwaitingUndo(firstAction.run);
  const declaredNames = runtime.hostNames.filter((name) => awaitingUndo.includes(name));
  const reachable = await findReachable(declaredNames.map((name) => runtime.host(name)));
  return reachable.size > 0 ? firstAction.run : undefined;
}

/** A step leaves `begunSteps` once it is undone. So each remaining step that has an undo is still waiting for it. */
function listHostsAwaitingUndo({ begunSteps }: Run): string[] {
  return begunSteps.filter(({ undo }) => undo !== undefined).map(({ host }) => host);
}
