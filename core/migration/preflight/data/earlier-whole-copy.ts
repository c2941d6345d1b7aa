/**
 * Finds out whether the target still holds the copy of a whole ensemble that an earlier move has put there, and which
 * migration that move belongs to. `target-data.ts` lets a new move replace such a copy.
 *
 * Only the latest run that has replaced data on the target matters, among all migrations to it. If that run moved a
 * whole ensemble, its copy is there, unless somebody has deleted it. If that run was a partial move, no whole copy is
 * left.
 */
import type { Run } from "../../../engine/journal";
import type { EnsembleFacts } from "../../../zookeeper/observation/observe";
import { parseFileZxid } from "../../../zookeeper/protocol/files/file-name";
import { seed } from "../../../zookeeper/steps/seed/seed";
import { start } from "../../../zookeeper/steps/service/start";
import { retireData } from "../../../zookeeper/steps/tree/start-target";
import type { History } from "../../state/history";
import { isMoveToTarget } from "./earlier-migrations";

/**
 * @param histories those of all migrations that may have copied data to the target
 * @returns the history of the migration whose whole copy is still on the target, if there is one
 */
export function findOwnerOfWholeCopy(
  histories: readonly History[],
  { servers }: EnsembleFacts,
): History | undefined {
  const latest = findLatestReplacement(histories);
  if (!latest) return undefined;

  // Only a move of the whole ensemble has a seed.
  const seedZxid = seed.findResult(latest.run)?.lastZxid;
  if (seedZxid === undefined) return undefined;

  // Somebody may have deleted the copy since. All snapshots then have lower zxids than the seed.
  const snapshots = servers.flatMap(({ seen }) => seen?.snapshots ?? []);
  const stillHasCopy = snapshots.some(({ name }) => parseFileZxid(name) >= BigInt(seedZxid));
  return stillHasCopy ? latest.history : undefined;
}

interface Replacement {
  readonly history: History;
  readonly run: Run;
}

function findLatestReplacement(histories: readonly History[]): Replacement | undefined {
  const replacements: Replacement[] = [];
  for (const history of histories) {
    const run = history.runs.findLast(hasReplacedTargetData);
    if (run) replacements.push({ history, run });
  }
  const [latest] = replacements.toSorted((a, b) => b.run.begun.localeCompare(a.run.begun));
  return latest;
}

/** A finished move has replaced the target's data, whereas an undone move has normally restored the previous data. */
function hasReplacedTargetData(run: Run): boolean {
  return isMoveToTarget(run) && (run.outcome === "done" || hasStartedTargetEmpty(run));
}

/**
 * A partial move needs a running target. If that has outdated files, the step `retireData` sets them aside, and the
 * servers start empty. From then on the earlier data counts as gone, however the move ends.
 */
function hasStartedTargetEmpty({ plan, begunSteps }: Run): boolean {
  return retireData.isIn(plan) && begunSteps.some(({ kind }) => kind === start.kind);
}
