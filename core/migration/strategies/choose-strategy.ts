/** Lets a strategy such as `auto` choose the one that makes the move. Every other strategy stays as it is. */
import type { Run } from "../../engine/journal";
import type { Context } from "../context";
import type { MigrationDesired } from "../desired";
import { strategyOf } from "./kinds";
import type { ForwardFacts } from "./strategy";

export interface Chosen {
  /** The arguments, with the strategy that was chosen. */
  readonly desired: MigrationDesired;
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

/** The way back goes like the way there, and a report names what was done. */
export function likeBefore(desired: MigrationDesired, move: Run | undefined): MigrationDesired {
  const { choose } = strategyOf(desired);
  return choose && move ? { ...desired, strategy: choose.asIn(move.plan) } : desired;
}
