/**
 * The preflight checks of a Pegasus cluster, which compare the arguments with the facts from `observe.ts`. A problem
 * refuses the move before anything is changed. This file lists all checks, and has those of where the meta servers
 * ("metas") keep their metadata. Pure.
 */
import type { Problem } from "../../engine/errors";
import { movesWholeEnsemble } from "../../engine/route";
import type { PegasusArgs } from "./args";
import { checkCluster } from "./check-cluster";
import { checkMetaConfig, checkSafeToRestart } from "./check-metas";
import { checkMethodFitsMove } from "./check-method";
import { checkRecovery } from "./check-recovery";
import { readClusterRoot } from "./config";
import { recoversWithoutMetas, type PegasusFacts, type PegasusMove } from "./facts";
import { checkReleaseSupported } from "./release";
import { findAnyConfig } from "./znodes";

/** @param healthMatters true when moving a working cluster, false when rescuing one, as in a rollback */
export function checkPegasus(move: PegasusMove, healthMatters: boolean): Problem[] {
  const { consumer, facts } = move;
  // These two do not refuse a rescue. A rollback, for example, may not need to replace a file at all.
  const editAndRestartProblems = healthMatters ? facts.metas.flatMap(({ obstacles = [] }) => obstacles) : [];
  const releaseProblems = healthMatters ? checkReleaseSupported(consumer, facts) : [];
  // A repair only corrects the files of a cluster that already works on the destination, and rebuilds no metadata.
  const recoveryProblems = isRepair(move) ? [] : checkRecovery(move);

  return [
    ...facts.metas.flatMap((meta) => checkMetaConfig(consumer, meta)),
    ...editAndRestartProblems,
    ...checkClusterRootMatches(consumer, facts),
    ...checkMethodFitsMove(move, { healthMatters }),
    ...checkNotDeclaredAfterMove(move),
    ...checkNoStrayMetas(move),
    ...facts.metas.flatMap((meta) => checkSafeToRestart(move, meta)),
    ...releaseProblems,
    ...checkCluster(move, { healthMatters }),
    ...recoveryProblems,
  ];
}

function isRepair({ staleHosts }: PegasusMove): boolean {
  return staleHosts !== undefined;
}

/**
 * Refuses a `clusterRoot` that differs from the root that Pegasus reports. A recovery clears that root, so a wrong
 * value would delete another application's znodes.
 */
function checkClusterRootMatches({ name, clusterRoot }: PegasusArgs, facts: PegasusFacts): Problem[] {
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
 * Refuses to repoint a cluster that was declared only after a partial move. Its metas have kept working on the ensemble
 * that the move has left, so the copy of their metadata may be out of date.
 *
 * A partial move stops the metas of every declared cluster. So if such a move has left the metas running
 * (`unfencedMove`), the cluster was not declared at the time.
 */
function checkNotDeclaredAfterMove({ consumer, facts, route }: PegasusMove): Problem[] {
  const { unfencedMove, originHasNewest } = facts;
  const wasDeclaredAfterPartialMove = unfencedMove?.to === route.to && !movesWholeEnsemble(unfencedMove);
  if (!wasDeclaredAfterPartialMove || !originHasNewest) return [];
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
 * Refuses a repair if a meta has been started with an outdated config.ini, and runs on the abandoned ensemble, which
 * still serves. That meta leads a second cluster there. Repairing its file and restarting it would silently discard
 * the changes that it has accepted.
 */
function checkNoStrayMetas(move: PegasusMove): Problem[] {
  const { consumer, facts, route } = move;
  const isAbandonedSideStopped = movesWholeEnsemble(route);
  if (!isRepair(move) || isAbandonedSideStopped || consumer.allowIncompleteMetadata) return [];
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
