/**
 * A step before Pegasus's metadata is copied: sets the cluster's meta level to `blind`, which forbids most changes to
 * the metadata. Every meta server ("meta") must still be running, because Pegasus's shell may pick any of them. Some
 * changes still succeed, so the copy is not final until the metas are stopped.
 */
import { ask, isConfirmed } from "../../../engine/ask";
import type { Step } from "../../../engine/step";
import type { PegasusMove } from "../facts";
import { observeMetaLevel, restoreMetaLevel, setMetaLevel } from "../level";
import { overwritingParams, refuseOverwriting, toOverwritingParams } from "../overwriting";
import { areAllMetasDown } from "../running-metas";
import { getShellLocation, listDeclaredMetas } from "./context";
import { definePegasusStep } from "./define";
import { clusterParams, toClusterParams } from "./params";
import { getRecordStepId, recordCluster } from "./record-cluster";

export function setBlindStep(pegasus: PegasusMove): Step {
  const params = { ...toClusterParams(pegasus), ...toOverwritingParams(pegasus) };
  return setBlind.step(pegasus, {
    id: `blind ${pegasus.consumer.name}`,
    host: pegasus.facts.shell.on,
    params,
  });
}

export const setBlind = definePegasusStep({
  kind: "pg.setBlind",
  role: "suspend",
  params: clusterParams.extend(overwritingParams.shape),
  describe: () => ({ action: "set_meta_level blind", undo: "set_meta_level to what it was" }),
  async observe(context) {
    const { runtime, applied } = context;
    // The leading meta has confirmed the level. Skip a second query, because no table can be created until the metas
    // are back.
    if (applied) return { done: true, found: "level blind" };
    if (await areAllMetasDown(runtime, listDeclaredMetas(context)))
      return { done: true, found: "no meta runs" };
    return observeMetaLevel(runtime, getShellLocation(context), "blind");
  },
  async apply(context) {
    const { runtime } = context;
    // Repeat the check from `observe`, because a resumed run that begins again at its first step calls `apply` directly.
    if (await areAllMetasDown(runtime, listDeclaredMetas(context))) return;
    // Refuse before fencing if the copy would overwrite a meta's writes. The stop step repeats this check.
    await refuseOverwriting(context, listDeclaredMetas(context));
    await setMetaLevel(runtime, getShellLocation(context), "blind");
  },
  async undo(context) {
    const { runtime, result } = context;
    // Skip the undo only if every meta is known to be down, since a start resets the level. An unreachable meta may
    // still be leading.
    if (isConfirmed(await ask(areAllMetasDown(runtime, listDeclaredMetas(context))))) return;
    await restoreMetaLevel(
      runtime,
      getShellLocation(context),
      result(recordCluster, getRecordStepId(context.consumer.name)).level,
    );
  },
});
