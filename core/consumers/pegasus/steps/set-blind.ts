/**
 * Forbids most changes of the metadata. Every meta must still run, since the shell may pick any of them. Some changes
 * still go through, so nothing counts as copied before the metas are stopped.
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
    // The leading meta has confirmed it, and no table can be created until the metas are back.
    if (applied) return { done: true, found: "level blind" };
    if (await allDown(runtime, metasOf(context))) return { done: true, found: "no meta runs" };
    return isLevel(runtime, shellOf(context), "blind");
  },
  async apply(context) {
    const { runtime } = context;
    // If the run has started over, `look` was not called before this.
    if (await allDown(runtime, metasOf(context))) return;
    // What a meta wrote must not be overwritten. We also check this before a meta is stopped.
    await refuseOverwriting(context, metasOf(context));
    await setLevel(runtime, shellOf(context), "blind");
  },
  async undo(context) {
    const { runtime, result } = context;
    // A meta that is started later gets the level that it starts with. A meta that is out of reach may lead.
    if ((await ifReachable(allDown(runtime, metasOf(context)))) === true) return;
    await returnToLevel(
      runtime,
      shellOf(context),
      result(recordCluster, recordId(context.consumer.name)).level,
    );
  },
});
