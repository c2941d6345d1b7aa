/** Tests the cluster with a canary table, once before the move as a baseline and once after the move. */
import type { Step } from "../../../engine/step";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { runPegasusCanary } from "../canary";
import type { PegasusMove } from "../observe";
import { clusterParams, definePegasusStep, getShellLocation, toClusterParams } from "./define";

/** Returns no steps if the canary is disabled. */
export function tryCanarySteps(pegasus: PegasusMove, id: string): Step[] {
  if (!pegasus.consumer.canary) return [];
  return [tryCanary.step(pegasus, { id, host: pegasus.facts.shell.on, params: toClusterParams(pegasus) })];
}

export const tryCanary = definePegasusStep({
  kind: "pg.canary",
  role: "verify",
  preview: { name: "Pegasus's canary table", runs: "never" },
  params: clusterParams,
  describe: () => ({
    action: "canary: create a table, every partition fully healthy, set_app_envs, drop it",
    brief: "canary",
    verifies: "a test table can be created, configured and dropped",
  }),
  observe: createAlwaysApplyObserver("the canary worked", "not tried yet"),
  apply: (context) => runPegasusCanary(context.runtime, getShellLocation(context), context.run),
});
