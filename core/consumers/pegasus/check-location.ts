/**
 * The preflight checks of where the meta servers ("metas") of a Pegasus cluster keep their metadata. `check.ts` calls
 * them. They refuse three situations:
 *
 * - The argument `clusterRoot` names another znode than the one that Pegasus uses.
 * - A move has left the cluster behind on the old ensemble, because the cluster was not declared yet.
 * - After the repointing, a meta has been started on the old ensemble again.
 *
 * Both of the latter need a partial move, which copies only some subtrees and leaves the old ensemble serving. Pure.
 */
import type { Problem } from "../../engine/errors";
import { movesWholeEnsemble } from "../../engine/route";
import type { PegasusArgs } from "./args";
import { readClusterRoot } from "./config";
import { recoversWithoutMetas, type PegasusFacts, type PegasusMove } from "./facts";
import { isRepair } from "./method";
import { findAnyConfig } from "./znodes";

/**
 * Refuses a `clusterRoot` that differs from the root that Pegasus reports. A recovery clears that root, so a wrong
 * value would delete another application's znodes.
 */
export function checkClusterRootMatches({ name, clusterRoot }: PegasusArgs, facts: PegasusFacts): Problem[] {
  // A recovery that begins without a meta server has only the file to go by.
  const config = recoversWithoutMetas(facts) ? findAnyConfig(facts) : undefined;
  const reportedRoot = config ? readClusterRoot(config) : facts.cluster?.info.zookeeperRoot;
  if (clusterRoot === undefined || reportedRoot === undefined) return [];
  const declared = clusterRoot.replace(/\/+$/, "");
  const actual = reportedRoot.replace(/\/+$/, "");
  if (declared === actual) return [];
  return [
    {
      code: "pegasus-root-differs",
      where: `consumers.${name}.clusterRoot`,
      found: declared,
      expected: `${actual}, as ${config ? "config.ini" : "cluster_info"} says`,
      fix: "Correct it, or leave it out.",
    },
  ];
}

/**
 * Suppose that the user runs a partial move, and adds this cluster to `consumers` only afterwards. The metas have then kept
 * working on the old ensemble, so the copy of their metadata may be out of date, and they must not be repointed to it.
 */
export function checkNotDeclaredAfterMove(move: PegasusMove): Problem[] {
  const { consumer, facts, route } = move;
  if (!followsPartialMoveThatMissedCluster(move)) return [];
  // Suppose that the move which missed the cluster was a rollback, and that the metas had never left the source. They have
  // then worked on the destination all along, and its metadata is current.
  const isDestinationCurrent = !facts.originHasNewest;
  if (isDestinationCurrent) return [];
  return [
    {
      code: "pegasus-declared-after-move",
      where: `consumers.${consumer.name}`,
      message:
        `this Pegasus cluster was added to consumers only after the move to the ${route.to}, and has kept working on the other ensemble. ` +
        "The copy of its metadata may be out of date.",
      fix:
        `Remove ${consumer.name} from consumers, set active: ${route.to === "target" ? "source" : "target"}, and run pulumi up to reverse the move. ` +
        `Then add ${consumer.name} again, set active: ${route.to}, and run pulumi up.`,
    },
  ];
}

/**
 * Whether this repointing follows a finished partial move that did not know of the cluster. A partial move stops the metas
 * of every declared cluster, so the sign of that is that it has left them running.
 */
function followsPartialMoveThatMissedCluster({ facts, route: repointingRoute }: PegasusMove): boolean {
  // The fact `unfencedMove` is the route of the last finished move, if that move has left the metas running.
  const earlierMove = facts.unfencedMove;
  if (!earlierMove) return false;
  // A move in the other direction has not made the copy to which the metas are now to be repointed.
  if (earlierMove.to !== repointingRoute.to) return false;
  return !movesWholeEnsemble(earlierMove);
}

/**
 * Refuses a repair if a meta has been started with an outdated config.ini, and runs on the abandoned ensemble, which
 * still serves. That meta leads a second cluster there. Repairing its file and restarting it would silently discard
 * the changes that it has accepted.
 */
export function checkNoStrayMetas(move: PegasusMove): Problem[] {
  const { consumer, facts, route } = move;
  // Until the first repointing, the metas are expected on the old ensemble.
  if (!isRepair(move)) return [];
  // A move of the whole ensemble has stopped the abandoned side, so no meta can work there.
  if (movesWholeEnsemble(route)) return [];
  // The user has accepted the loss.
  if (consumer.allowIncompleteMetadata) return [];
  return (facts.strayMetas ?? []).map((name) => ({
    code: "pegasus-meta-on-abandoned-ensemble",
    where: name,
    message:
      `a meta server runs on the abandoned ensemble instead of the ${route.to}, and may have accepted changes ` +
      "to tables there.",
    fix:
      "Note the tables that Pegasus's shell lists through that meta server, stop the server, and run the same command again. Changes made through it are not " +
      "copied; allowIncompleteMetadata: true on the Pegasus consumer restarts it without this check.",
  }));
}
