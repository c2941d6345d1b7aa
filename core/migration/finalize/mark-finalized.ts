/**
 * Marks a host of the target: the rollback is closed. `pulumi destroy` then removes the resources and touches no host,
 * even if Pulumi's state was lost.
 */
import type { Step } from "../../engine/step";
import { FINALIZED_MARK, folderOf } from "../../journal/folder";
import { defineStep } from "../../zookeeper/define-step";

interface Args {
  readonly migration: string;
}

export function markFinalizedStep(migration: string, host: string): Step {
  return markFinalized.step({
    id: `mark ${host}`,
    host,
    args: { migration },
    says: "mark the rollback as closed",
    pointOfNoReturn: true,
  });
}

export const markFinalized = defineStep<Args>({
  kind: "zk.finalize",
  async observe({ host }) {
    const done = (await host.readFile(FINALIZED_MARK)) !== undefined;
    return { done, found: done ? "marked" : "not marked" };
  },
  async apply({ world, host, args }) {
    const mark = { migration: args.migration, journal: folderOf(world.migration) };
    await host.writeFile(FINALIZED_MARK, `${JSON.stringify(mark)}\n`, { mode: "0600" });
  },
});
