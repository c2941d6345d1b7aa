/**
 * Sets the meta level to `blind`, which forbids most metadata changes. Every meta must still be running, because the
 * shell may pick any of them. Some changes still succeed, so the copy is not final until the metas are stopped.
 */
import { ifReachable } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { isLevel, returnToLevel, setLevel } from "../level";
import type { Pegasus } from "../observe";
import { overwritingOf, overwritingParams, refuseOverwriting } from "../overwriting";
import { allDown } from "../running";
import { recordCluster, recordId } from "./record-cluster";
import { definePegasusStep, clusterOf, clusterParams, metasOf, shellOf } from "./define";

export function setBlindStep(pegasus: Pegasus): Step {
  const params = { ...clusterOf(pegasus), ...overwritingOf(pegasus) };
  return setBlind.step(pegasus, {
    id: `blind ${pegasus.consumer.name}`,
    host: pegasus.facts.shell.on,
    params,
  });
}

export const setBlind = definePegasusStep({
  kind: "pg.setBlind",
  role: "fence",
  params: clusterParams.extend(overwritingParams.shape),
  describe: () => ({ action: "set_meta_level blind", undo: "set_meta_level to what it was" }),
  async observe(context) {
    const { runtime, applied } = context;
    // The leading meta has confirmed the level. Skip a second query, because no table can be created until the metas
    // are back.
    if (applied) return { done: true, found: "level blind" };
    if (await allDown(runtime, metasOf(context))) return { done: true, found: "no meta runs" };
    return isLevel(runtime, shellOf(context), "blind");
  },
  async apply(context) {
    const { runtime } = context;
    // A run that has started over applies this step without calling `observe` first.
    if (await allDown(runtime, metasOf(context))) return;
    // Refuse before fencing if the copy would overwrite a meta's writes. The stop step repeats this check.
    await refuseOverwriting(context, metasOf(context));
    await setLevel(runtime, shellOf(context), "blind");
  },
  async undo(context) {
    const { runtime, result } = context;
    // With every meta down there is nothing to undo, because a start resets the level. An unreachable meta may still be
    // leading.
    if ((await ifReachable(allDown(runtime, metasOf(context)))) === true) return;
    await returnToLevel(
      runtime,
      shellOf(context),
      result(recordCluster, recordId(context.consumer.name)).level,
    );
  },
});
