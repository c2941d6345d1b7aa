/**
 * Closes the way back: proves that the target is active and whole, removes the old ensemble's data if the user asked
 * for it, and marks the hosts of the target.
 */
import { namesOf } from "../../../arguments/hosts";
import { describeSteps } from "../../../engine/plan-text";
import type { Plan, Stage } from "../../../engine/step";
import { joinedStep } from "../../../zookeeper/service/joined";
import { sideOfManaged } from "../../../zookeeper/side";
import { migrationId, type MigrationDesired } from "../desired";
import { sideOf } from "../sides";
import { cleanSourceStep } from "./clean-source";
import { markFinalizedStep } from "./mark-finalized";

/** What a preview shows of finalizing. */
export function reviewFinalize(desired: MigrationDesired): { closes: string; steps: string[] } {
  return {
    closes: "the way back, for good: destroy then removes the resources and touches no host",
    steps: describeSteps(planFinalize(desired), "-- from here on there is no way back --"),
  };
}

export function planFinalize(desired: MigrationDesired): Plan {
  const target = sideOfManaged(desired.target);
  const source = sideOf(desired.source);
  const first = target.servers[0];
  const stages: Stage[] = [
    { phase: "clean up", steps: first ? [joinedStep(target, first, 60_000)] : [] },
    {
      phase: "clean up",
      steps: desired.cleanUpSource
        ? namesOf(desired.source.hosts).map((host) => cleanSourceStep(source, host))
        : [],
    },
    {
      phase: "clean up",
      steps: namesOf(desired.target.hosts).map((host) => markFinalizedStep(migrationId(desired), host)),
    },
  ];
  return {
    title: "finalize",
    operation: { kind: "finalize" },
    stages: stages.filter(({ steps }) => steps.length > 0),
  };
}
