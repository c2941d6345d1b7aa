/**
 * Defines the steps of the strategy `tree`, which copies some subtrees (the _roots_) as an ordinary client while both
 * ensembles serve.
 *
 * Every such step acts on the same _subject_: the two ensembles and the roots. A plan stores only names, so the subject
 * is reduced to _keys_ when a step is planned, and rebuilt from those keys and the current arguments when the step
 * runs.
 */
import { z } from "zod";
import type { MoveOptions } from "../../../arguments/move-options";
import { MigrationError } from "../../../engine/errors";
import { getOppositeSide } from "../../../engine/operation";
import { listServerNames, type EnsemblePair } from "../../server/ensemble";
import { createStepDefiner, nameParam, sideParam, type StepContextFor } from "../definition/define-step";
import type { Arguments } from "../definition/runtime";
import { buildTreeCopySpec, type TreeCopySpec } from "./tree-clients";

/** `from` and `to` have only the servers that the copy uses. */
export interface TreeStepSubject extends EnsemblePair {
  readonly roots: readonly string[];
}

const keySchema = z.object({
  /** The side of the destination: `source` or `target`. */
  to: sideParam,
  fromServers: z.array(nameParam),
  toServers: z.array(nameParam),
});

type Keys = z.output<typeof keySchema>;

export const defineTreeStep = createStepDefiner({
  keySchema,
  toKeys: storeSubject,
  fromKeys: rebuildSubject,
  defaultHost: ({ to }: TreeStepSubject) => to.servers[0]?.name,
});

function storeSubject({ from, to }: TreeStepSubject): Keys {
  return { to: to.side, fromServers: listServerNames(from), toServers: listServerNames(to) };
}

/**
 * The roots come from the arguments and not from the untrusted journal, because a copy deletes the destination's extra
 * znodes below them.
 */
function rebuildSubject({ to: toSide, fromServers, toServers }: Keys, args: Arguments): TreeStepSubject {
  return {
    from: args.ensemble(getOppositeSide(toSide)).selectServers(fromServers),
    to: args.ensemble(toSide).selectServers(toServers),
    roots: requireTreeRoots(args.options),
  };
}

function requireTreeRoots({ strategy }: MoveOptions): readonly string[] {
  if (typeof strategy !== "string" && strategy.kind === "tree") return strategy.roots;
  throw new MigrationError(
    "strategy-not-tree",
    "strategy: the unfinished run copies a part of the tree, but this argument no longer names any roots. Restore the strategy with which the run began, and run the same command again.",
  );
}

/**
 * The params of the steps that copy: the paths to skip. They were found in the consumers' files, so they cannot be
 * rebuilt from the arguments. They are safe to read back from the journal, because a forged path can only narrow the
 * copy.
 */
export const treeParams = z.object({ excluded: z.array(z.string()) });

export type TreeStepContext = StepContextFor<typeof treeParams, TreeStepSubject>;

/** Returns what a running step copies, with a means to open client sessions on each side. */
export function resolveStepTreeCopySpec({ runtime, from, to, roots, params }: TreeStepContext): TreeCopySpec {
  return buildTreeCopySpec(runtime, { from, to, roots, excluded: params.excluded });
}
