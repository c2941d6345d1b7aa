/**
 * Checks that no meta was started since the last copy. One that was has loaded its old file, and may have written on the
 * ensemble that is left. No meta may then start on the other one. The next run stops it, and copies again.
 */
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineStep, runsOnce } from "../../../zookeeper/define-step";
import { disableServer, readCameBackWith, serviceOf, type MetaService } from "../meta-service";
import type { MetaFacts, Pegasus } from "../observe";

/** @param options `edited`: whether its file was edited before this step; `comesBack`: see {@link MetaService} */
export function stayedDownStep(
  { desired }: Pegasus,
  meta: MetaFacts,
  { edited, comesBack }: { readonly edited: boolean; readonly comesBack: boolean },
): Step {
  return stayedDown.step({
    id: `meta ${meta.name} stayed down ${edited ? "during" : "until"} its edit`,
    host: meta.name,
    args: { ...serviceOf(desired, meta), comesBack },
    says: `check that it is still stopped${edited ? ", with its new file" : ""}`,
  });
}

export const stayedDown = defineStep<MetaService>({
  kind: "pg.stayedDown",
  observe: runsOnce("still stopped", "not looked at yet"),
  async apply(work) {
    if ((await disableServer(work)).done && (await readCameBackWith(work)) === undefined) return;
    throw new MigrationError(
      "the meta server was started after the last copy, by its host or by hand; expected it to stay stopped. " +
        "Run the same command again: it copies what that meta server wrote.",
    );
  },
});
