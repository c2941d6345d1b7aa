/** Tests the cluster with a table of our own: before the move, to know that this works, and after it. */
import type { Step } from "../../../engine/step";
import { defineStep, runsOnce } from "../../../zookeeper/define-step";
import { runCanary } from "../canary";
import type { Pegasus } from "../observe";
import type { ShellPlace } from "../shell";

interface Args {
  readonly shell: ShellPlace;
}

/** Empty if the user wants no canary. */
export function tryCanarySteps({ desired, facts }: Pegasus, id: string): Step[] {
  if (!desired.canary) return [];
  return [
    tryCanary.step({
      id,
      host: facts.shell.on ?? "ops",
      args: { shell: facts.shell },
      says: "canary: create a table, every partition fully healthy, set_app_envs, drop it",
      brief: "canary",
      proves: "Pegasus's own work goes through",
    }),
  ];
}

export const tryCanary = defineStep<Args>({
  kind: "pg.canary",
  observe: runsOnce("the canary worked", "not tried yet"),
  apply: ({ args, world, run }) => runCanary(world, args.shell, run),
});
