/**
 * A step before Pegasus's metadata is copied: checks that no meta server uses the destination ensemble, because the
 * copy would overwrite that server's writes. The check runs just before the first copy, since a meta server may have
 * been started after planning.
 */
import type { Step } from "../../../engine/step";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import type { PegasusMove } from "../facts";
import { overwritingParams, refuseOverwriting, toOverwritingParams } from "../overwriting";
import { listDeclaredMetas } from "./context";
import { definePegasusStep } from "./define";
import { clusterParams, toClusterParams } from "./params";

/** Returns no steps if nothing is overwritten, or if the user accepts the loss. */
export function checkNoMetaOnDestinationSteps(pegasus: PegasusMove): Step[] {
  const params = { ...toClusterParams(pegasus), ...toOverwritingParams(pegasus) };
  if (!params.copiesOver) return [];
  return [
    checkNoMetaOnDestination.step(pegasus, {
      id: `nobody of ${pegasus.consumer.name} is there`,
      host: pegasus.facts.shell.on,
      params,
    }),
  ];
}

export const checkNoMetaOnDestination = definePegasusStep({
  kind: "pg.checkNoMetaJoined",
  role: "check",
  preview: { name: "whether a meta server already uses the other ensemble", runs: "always" },
  params: clusterParams.extend(overwritingParams.shape),
  describe: ({ to }) => ({
    action: `make sure that no meta works on ${to.connectString}, which is copied over`,
  }),
  observe: createAlwaysApplyObserver("no meta uses it", "not checked yet"),
  apply: (context) => refuseOverwriting(context, listDeclaredMetas(context)),
});
