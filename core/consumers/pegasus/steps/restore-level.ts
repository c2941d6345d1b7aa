/**
 * A step after Pegasus's meta servers have been restarted: sets the cluster's meta level, which determines the changes
 * that they allow, to its recorded value. A meta server always starts with the level in its config.ini.
 */
import type { Step } from "../../../engine/step";
import type { PegasusMove } from "../facts";
import { observeMetaLevel, restoreMetaLevel } from "../level";
import { requireRecord } from "../record";
import { getShellLocation } from "./context";
import { definePegasusStep } from "./define";
import { recordedParams, toParamsWithClusterRecord } from "./params";

export function restoreLevelStep(pegasus: PegasusMove): Step {
  const { consumer, facts } = pegasus;
  return restoreLevel.step(
    { ...pegasus, descriptionDetail: facts.cluster?.info.level },
    { id: `level of ${consumer.name}`, host: facts.shell.on, params: toParamsWithClusterRecord(pegasus) },
  );
}

export const restoreLevel = definePegasusStep({
  kind: "pg.restoreLevel",
  role: "resume",
  params: recordedParams,
  describe: ({ params, descriptionDetail: level = "as before" }) => ({
    action: `set_meta_level ${params.record?.level ?? level}, unless it starts with that`,
  }),
  async observe(context) {
    const { level } = requireRecord(context.params);
    return context.applied
      ? { done: true, found: `level ${level}` }
      : observeMetaLevel(context.runtime, getShellLocation(context), level);
  },
  apply: (context) =>
    restoreMetaLevel(context.runtime, getShellLocation(context), requireRecord(context.params).level),
});
