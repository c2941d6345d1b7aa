/**
 * Forbids most changes of the metadata. Every meta must still run, since the shell may pick any of them. Some changes
 * still go through, so nothing counts as copied before the metas are stopped.
 */
import type { FenceDirection } from "../../driver";
import { ifReachable } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineStep } from "../../../zookeeper/define-step";
import { isLevel, returnToLevel, setLevel } from "../level";
import { portsOf, type Pegasus } from "../observe";
import { overwritingOf, refuseOverwriting, type Overwriting } from "../overwriting";
import { allDown, type MetaPort } from "../running";
import type { ShellPlace } from "../shell";
import { recordCluster, recordId } from "./record-cluster";

interface Args extends Overwriting {
  readonly consumer: string;
  readonly shell: ShellPlace;
  readonly metas: readonly MetaPort[];
}

export function setBlindStep(pegasus: Pegasus, direction: FenceDirection): Step {
  const { desired, facts } = pegasus;
  return setBlind.step({
    id: `blind ${desired.name}`,
    host: facts.shell.on ?? "ops",
    args: {
      consumer: desired.name,
      shell: facts.shell,
      ...overwritingOf(pegasus, direction),
      metas: portsOf(facts),
    },
    says: "set_meta_level blind",
    undo: "set_meta_level to what it was",
  });
}

export const setBlind = defineStep<Args>({
  kind: "pg.blind",
  async observe({ args, world, applied }) {
    // The leading meta has confirmed it, and no table can be created until the metas are back.
    if (applied) return { done: true, found: "level blind" };
    if (await allDown(world, args.metas)) return { done: true, found: "no meta runs" };
    return isLevel(world, args.shell, "blind");
  },
  async apply({ args, world }) {
    // If the run has started over, `look` was not called before this.
    if (await allDown(world, args.metas)) return;
    // What a meta wrote must not be overwritten. We also check this before a meta is stopped.
    await refuseOverwriting(world, args, args.metas);
    await setLevel(world, args.shell, "blind");
  },
  async undo({ args, world, result }) {
    // A meta that is started later gets the level that it starts with. A meta that is out of reach may lead.
    if ((await ifReachable(allDown(world, args.metas))) === true) return;
    await returnToLevel(world, args.shell, result(recordCluster, recordId(args.consumer)).level);
  },
});
