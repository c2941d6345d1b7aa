/**
 * Makes sure that no meta works on the ensemble that the copy overwrites, since what it has written there would be
 * lost. A meta may have been started since the plan was made, so this comes right before the first copy.
 */
import type { Step } from "../../../engine/step";
import { runsOnce } from "../../../zookeeper/steps/definition/define-step";
import type { Pegasus } from "../observe";
import { overwritingOf, overwritingParams, refuseOverwriting } from "../overwriting";
import { definePegasusStep, clusterOf, clusterParams, metasOf } from "./define";

/** Empty if nothing is overwritten, or if the user accepts the loss. */
export function checkNoMetaThereSteps(pegasus: Pegasus): Step[] {
  const params = { ...clusterOf(pegasus), ...overwritingOf(pegasus) };
  if (!params.copiesOver) return [];
  return [
    checkNoMetaThere.step(pegasus, {
      id: `nobody of ${pegasus.consumer.name} is there`,
      host: pegasus.facts.shell.on,
      params,
    }),
  ];
}

export const checkNoMetaThere = definePegasusStep({
  kind: "pg.checkNoMetaJoined",
  role: "check",
  preview: { name: "whether a meta server uses the destination", runs: "always" },
  params: clusterParams.extend(overwritingParams.shape),
  describe: ({ to }) => ({
    action: `make sure that no meta works on ${to.connectString}, which is copied over`,
  }),
  observe: runsOnce("no meta is there", "not looked at yet"),
  apply: (context) => refuseOverwriting(context, metasOf(context)),
});
