/** Restores the cluster's meta level, since a meta starts with the level in its file. */
import type { Step } from "../../../engine/step";
import { isLevel, returnToLevel } from "../level";
import type { Pegasus } from "../observe";
import { recordIn } from "../record";
import { definePegasusStep, recordedOf, recordedParams, shellOf } from "./define";

export function restoreLevelStep(pegasus: Pegasus): Step {
  const { consumer, facts } = pegasus;
  return restoreLevel.step(
    { ...pegasus, shown: facts.cluster?.info.level },
    { id: `level of ${consumer.name}`, host: facts.shell.on, params: recordedOf(pegasus) },
  );
}

export const restoreLevel = definePegasusStep({
  kind: "pg.restoreLevel",
  role: "resume",
  params: recordedParams,
  describe: ({ params, shown = "as before" }) => ({
    action: `set_meta_level ${params.record?.level ?? shown}, unless it starts with that`,
  }),
  async observe(context) {
    const { level } = recordIn(context.params);
    return context.applied
      ? { done: true, found: `level ${level}` }
      : isLevel(context.runtime, shellOf(context), level);
  },
  apply: (context) => returnToLevel(context.runtime, shellOf(context), recordIn(context.params).level),
});
