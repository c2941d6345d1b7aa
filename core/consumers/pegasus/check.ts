/**
 * Lists the preflight checks of a Pegasus cluster, which compare the arguments with the facts from `observe.ts`. A problem
 * refuses the move before anything is changed. A "meta" is one of the cluster's meta servers. Pure.
 */
import type { Problem } from "../../engine/errors";
import { checkCluster } from "./check-cluster";
import { checkClusterRootMatches, checkNoStrayMetas, checkNotDeclaredAfterMove } from "./check-location";
import { checkMetaConfig, checkSafeToRestart } from "./check-metas";
import { checkMethodFitsMove } from "./check-method";
import { checkRecovery } from "./check-recovery";
import type { PegasusMove } from "./facts";
import { isRepair } from "./method";
import { checkReleaseSupported } from "./release";

/** @param healthMatters true when moving a working cluster, false when rescuing one, as in a rollback */
export function checkPegasus(move: PegasusMove, healthMatters: boolean): Problem[] {
  const { consumer, facts } = move;
  const problems = facts.metas.flatMap((meta) => checkMetaConfig(consumer, meta));
  // A rescue is tried even if a file cannot be replaced, or a meta cannot be restarted. It may not need to do either.
  if (healthMatters) problems.push(...facts.metas.flatMap((meta) => meta.editAndRestartProblems ?? []));

  problems.push(
    ...checkClusterRootMatches(consumer, facts),
    ...checkMethodFitsMove(move, { healthMatters }),
    ...checkNotDeclaredAfterMove(move),
    ...checkNoStrayMetas(move),
    ...facts.metas.flatMap((meta) => checkSafeToRestart(move, meta)),
  );

  // A rescue is tried with any release of Pegasus.
  if (healthMatters) problems.push(...checkReleaseSupported(consumer, facts));
  problems.push(...checkCluster(move, { healthMatters }));
  // A repair only corrects the files of a cluster that already works on the destination, and rebuilds no metadata.
  if (!isRepair(move)) problems.push(...checkRecovery(move));
  return problems;
}
