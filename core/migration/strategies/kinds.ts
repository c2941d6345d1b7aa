/** All strategies. To add one, write a file that exports a `StrategyKind`, and add it to this list. */
import { z } from "zod";
import { formatList } from "../../arguments/describe";
import type { MigrationArgs } from "../args";
import { auto } from "./auto";
import { live } from "./live";
import { none } from "./none";
import { snapshot } from "./snapshot";
import type { Strategy, StrategyKind } from "./strategy";
import { tree } from "./tree";

const KINDS = [auto, live, snapshot, tree, none];

export const strategySchema = z
  .union(KINDS.map(({ schema }) => schema))
  .default("auto")
  .describe(formatList(KINDS.map(({ description }) => description)));

const BY_NAME: ReadonlyMap<string, StrategyKind> = new Map(KINDS.map((kind) => [kind.name, kind]));

export function strategyOf({ strategy, fence }: Pick<MigrationArgs, "strategy" | "fence">): Strategy {
  const name = typeof strategy === "string" ? strategy : strategy.kind;
  const kind = BY_NAME.get(name);
  if (!kind) throw new Error(`no strategy of the name ${name}`);
  return kind.create(strategy, fence);
}

/** See {@link StrategyKind.startsWithData}. @param written the argument `strategy`, not checked yet */
export function targetStartsWithData(written: unknown): boolean | undefined {
  const kind: StrategyKind | undefined = KINDS.find(({ schema }) => schema.safeParse(written).success);
  return kind?.startsWithData;
}

/** Whether the source goes on serving after a move forward, because others use it. */
export function leavesRunning(desired: Pick<MigrationArgs, "strategy" | "fence">): boolean {
  return !strategyOf(desired).movesAll || desired.fence === "consumersOnly";
}
