/**
 * The last pass of a migration's checks (`../migration-checks.ts`): those that read the source's data or measure the
 * hosts. They belong to the preview, which also precedes every `pulumi up` and standby, and the move does not repeat
 * them.
 */
import { runActivity } from "../../../engine/activity";
import type { Problem } from "../../../engine/errors";
import { checkAclsValid } from "../data/skip-acl";
import {
  checkTargetAllowsExists,
  checkTargetCanLoadTree,
  checkTargetSettingsSuitTree,
} from "../data/snapshot-checks";
import { checkTreeMigration } from "../data/tree-copy";
import { checkDonorDigest, checkTargetHeap } from "../data/tree-fits";
import type { ObservedMigration } from "../facts";
import { checkTargetReachable } from "../hosts/target-hosts";
import { runChecks, type Check } from "../run-checks";
import { runSlowLiveChecks } from "./live-support";

export function runSlowChecks(move: ObservedMigration): Promise<Problem[]> {
  const byStrategy = {
    live: [runSlowLiveChecks, ...SLOW_WHOLE_ENSEMBLE_CHECKS],
    snapshot: SLOW_WHOLE_ENSEMBLE_CHECKS,
    tree: SLOW_TREE_CHECKS,
    none: [],
  };
  return runActivity("checking that the target suits the data", () =>
    runChecks(byStrategy[move.route.strategy], move),
  );
}

const SLOW_WHOLE_ENSEMBLE_CHECKS: readonly Check[] = [
  checkAclsValid,
  // It is enough that the preview checks this. If a host goes down afterwards, the move fails when it stops that
  // server, before any data is replaced.
  (move) => (move.standby ? [] : checkTargetReachable(move)),
  checkTargetCanLoadTree,
  checkTargetAllowsExists,
  checkTargetSettingsSuitTree,
  checkTargetHeap,
  checkDonorDigest,
];

const SLOW_TREE_CHECKS: readonly Check[] = [checkTreeMigration];
