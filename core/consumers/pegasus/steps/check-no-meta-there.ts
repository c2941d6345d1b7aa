/**
 * Makes sure that no meta works on the ensemble that the copy overwrites, since what it has written there would be
 * lost. A meta may have been started since the plan was made, so this comes right before the first copy.
 */
import type { FenceDirection } from "../../driver";
import type { Step } from "../../../engine/step";
import { defineStep, runsOnce } from "../../../zookeeper/define-step";
import { hostsListOf } from "../config";
import { portsOf, type Pegasus } from "../observe";
import { overwritingOf, refuseOverwriting, type Overwriting } from "../overwriting";
import type { MetaPort } from "../running";

interface Args extends Overwriting {
  readonly metas: readonly MetaPort[];
}

/** Empty if nothing is overwritten, or if the user accepts the loss. */
export function checkNoMetaThereSteps(pegasus: Pegasus, direction: FenceDirection): Step[] {
  const { desired, facts } = pegasus;
  const overwriting = overwritingOf(pegasus, direction);
  if (!overwriting.over) return [];
  return [
    checkNoMetaThere.step({
      id: `nobody of ${desired.name} is there`,
      host: facts.shell.on ?? "ops",
      args: { ...overwriting, metas: portsOf(facts) },
      says: `make sure that no meta works on ${hostsListOf(direction.to)}, which is copied over`,
    }),
  ];
}

export const checkNoMetaThere = defineStep<Args>({
  kind: "pg.notThere",
  observe: runsOnce("no meta is there", "not looked at yet"),
  apply: ({ args, world }) => refuseOverwriting(world, args, args.metas),
});
