/** Restores the cluster's meta level, since a meta starts with the level in its file. */
import type { Step } from "../../../engine/step";
import { defineStep } from "../../../zookeeper/define-step";
import { isLevel, returnToLevel } from "../level";
import type { Pegasus } from "../observe";
import { recordIn, type ClusterRecord } from "../record";
import type { ShellPlace } from "../shell";

interface Args {
  readonly shell: ShellPlace;
  readonly record?: ClusterRecord;
}

export function restoreLevelStep({ desired, facts }: Pegasus): Step {
  const level = facts.record?.level ?? facts.cluster?.info.level ?? "as before";
  return restoreLevel.step({
    id: `level of ${desired.name}`,
    host: facts.shell.on ?? "ops",
    args: { shell: facts.shell, record: facts.record },
    says: `set_meta_level ${level}, unless it starts with that`,
  });
}

export const restoreLevel = defineStep<Args>({
  kind: "pg.level",
  async observe({ args, world, applied }) {
    const { level } = recordIn(args);
    return applied ? { done: true, found: `level ${level}` } : isLevel(world, args.shell, level);
  },
  apply: ({ args, world }) => returnToLevel(world, args.shell, recordIn(args).level),
});
