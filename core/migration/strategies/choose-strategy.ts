/** Lets a strategy such as `auto` choose the one that makes the move. Every other strategy stays as it is. */
import type { Run } from "../../engine/journal";
import type { Context } from "../context";
import type { MigrationArgs } from "../args";
import { strategyOf } from "./kinds";
import type { ForwardFacts } from "./strategy";

export interface Chosen {
  /** The arguments, with the strategy that was chosen. */
  readonly desired: MigrationArgs;
  /** Why the new ensemble cannot follow. */
  readonly instead?: string;
}

export async function chooseForward(
  { world, desired }: Pick<Context, "world" | "desired">,
  facts: ForwardFacts,
): Promise<Chosen> {
  const { choose } = strategyOf(desired);
  if (!choose) return { desired };
  const { strategy, instead } = await choose.forward({ world, desired }, facts, desired.reviewed);
  return { desired: { ...desired, strategy }, instead };
}

/** The rollback goes like the way there, and a report names what was done. */
export function likeBefore(desired: MigrationArgs, move: Run | undefined): MigrationArgs {
  const { choose } = strategyOf(desired);
  return choose && move ? { ...desired, strategy: choose.asIn(move.plan) } : desired;
}
