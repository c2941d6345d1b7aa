/** Reads from the journal which data an ensemble must have, for `checkDataIntact` and for a rollback by `tree`. */
import { defineProblem, type Problem } from "../../engine/errors";
import { advise, OR, setting, UP } from "../../engine/remedy";
import { isPastPointOfNoReturn } from "../../engine/execute";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import type { Route } from "../../engine/route";
import type { DataBaseline } from "../../zookeeper/server/lineage";
import { stageOlderData } from "../../zookeeper/steps/older-data/steps";
import { seed } from "../../zookeeper/steps/seed/seed";
import { tail } from "../../zookeeper/steps/tail/tail";
import { dataGuard, findFenceZxid } from "../../zookeeper/steps/undo/data-guard";
import { createDigestCredentialsReader } from "../../zookeeper/steps/tree/tree-args";
import { verifyCopy } from "../../zookeeper/steps/tree/verify-copy";
import { createNamespace } from "../../zookeeper/tree/namespace";
import { listReplacedRoots } from "../../zookeeper/tree/root-stamps";
import type { MigrationContext } from "../state/context";
import type { History } from "../state/history";

/**
 * Reads what the side is known to have held: from the latest committed move to it or the latest recorded baseline, and
 * from any undone move that has fenced it since.
 */
export function findDataBaseline({ runs }: History, side: ActiveSide): DataBaseline {
  let fenceZxid: bigint | undefined;
  for (const run of runs.toReversed()) {
    const { operation } = run.plan;
    if (operation.kind === "maintenance" && operation.baseline?.side === side)
      return { zxid: fenceZxid ?? BigInt(operation.baseline.zxid) };
    if (operation.kind !== "move") continue;
    if (operation.to !== side) {
      if (hasAcceptedLoss(run)) break;
      fenceZxid ??= findFenceZxid(run);
    } else if (run.outcome === "done" || isPastPointOfNoReturn(run)) {
      const copied = readCopiedBaseline(run);
      return { zxid: fenceZxid ?? copied.zxid, seed: copied.seed };
    }
  }
  return { zxid: fenceZxid };
}

/** Returns what a move has given to its destination. */
export function readCopiedBaseline(move: Run): DataBaseline {
  const [copied, seeded] = [tail.findResult(move) ?? stageOlderData.findResult(move), seed.findResult(move)];
  return {
    zxid: copied && BigInt(copied.zxid),
    seed: seeded && { zxid: BigInt(seeded.lastZxid), znodes: seeded.znodes },
  };
}

/**
 * A rollback by `tree` deletes what the target lacks, so the target must still have the subtrees that were copied to it.
 * @param silent the servers that do not serve
 */
export async function checkTreeRootsNotReplaced(
  { runtime, args, history }: MigrationContext,
  { roots = [] }: Route,
  silent: ReadonlySet<string>,
): Promise<Problem[]> {
  const { stamps = [] } = verifyCopy.findResult(history.findLastMoveTo("target")) ?? {};
  const copied = stamps.filter(({ path }) => roots.includes(path));
  if (copied.length === 0 || args.acceptDataLoss) return [];
  const servers = runtime.ensemble("target").servers.filter(({ name }) => !silent.has(name));
  const target = createNamespace({ name: "target", servers, digest: createDigestCredentialsReader(runtime) });
  const replaced = await listReplacedRoots(target, copied);
  return replaced.length > 0 ? [rootsReplacedProblem(replaced)] : [];
}

function hasAcceptedLoss({ entries }: Run): boolean {
  return entries.some(
    (entry) => entry.event === "undone" && entry.step === dataGuard.id && entry.lossAccepted,
  );
}

const rootsReplacedProblem = defineProblem("tree-root-replaced", (paths: readonly string[]) => ({
  where: `target: ${paths.join(", ")}`,
  found:
    "a subtree that is missing or was created again since the migration, as after a loss of the target's data",
  expected:
    "the subtree that the migration has copied, because a rollback deletes the source's znodes that it lacks",
  ...advise`Restore the target's files if you can. ${OR}If this tree is the right one, set ${setting("acceptDataLoss", true)}
    and run ${UP}. The source's znodes then stay only in a dump beside the journal.`,
}));
