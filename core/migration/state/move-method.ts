/**
 * Decides how to carry out a move that `next.ts` has asked for. A move normally gets a new plan, which copies the data. But a
 * partial migration leaves the source serving. As long as no client has used the target, the source still has all the data,
 * and the rollback only has to undo that migration.
 */
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import type { History } from "./history";

export type MoveMethod =
  /** Plans and runs a new move. */
  | { readonly kind: "plan" }
  /** Undoes the migration that made the target active, which copies nothing and loses nothing. */
  | { readonly kind: "undo"; readonly run: Run };

/**
 * A client may begin to use the target at any moment, so call this right before the move.
 * @param isTargetUnused queries the hosts, and is called only if the journal cannot answer the question
 */
export async function chooseMoveMethod(
  { undoableMove }: History,
  to: ActiveSide,
  isTargetUnused: () => Promise<boolean>,
): Promise<MoveMethod> {
  if (to === "source" && undoableMove && (await isTargetUnused())) return { kind: "undo", run: undoableMove };
  return { kind: "plan" };
}
