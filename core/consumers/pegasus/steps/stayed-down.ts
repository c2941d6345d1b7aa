/**
 * A step of repointing Pegasus with `method: copy`: checks that a meta server has not been started since the last copy
 * of the metadata. Such a server has loaded its old config.ini and may have written to the abandoned ensemble, so no
 * meta server may start on the destination. The next run stops the server and copies again.
 */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import type { MetaFacts, PegasusMove } from "../facts";
import { observeStoppedAndBlockRestart, readAutoRestartHostsList } from "../meta-service";
import { getStepMetaServer } from "./context";
import { definePegasusStep } from "./define";
import { metaParams, toMetaParams } from "./params";

/**
 * @param options `isFileEdited`: whether the meta's file was edited before this step; `autoRestarts`: whether its host
 * restarts the meta if this program dies
 */
export function stayedDownStep(
  pegasus: PegasusMove,
  meta: MetaFacts,
  { isFileEdited, autoRestarts }: { readonly isFileEdited: boolean; readonly autoRestarts: boolean },
): Step {
  return stayedDown.step(pegasus, {
    id: `meta ${meta.name} stayed down ${isFileEdited ? "during" : "until"} its edit`,
    host: meta.name,
    params: { ...toMetaParams(pegasus, { autoRestarts }), edited: isFileEdited },
  });
}

export const stayedDown = definePegasusStep({
  kind: "pg.checkStopped",
  role: "check",
  params: metaParams.extend({ edited: z.boolean() }),
  describe: ({ params }) => ({
    action: `check that it is still stopped${params.edited ? ", with its new file" : ""}`,
  }),
  observe: createAlwaysApplyObserver("still stopped", "not checked yet"),
  async apply(context) {
    const meta = getStepMetaServer(context);
    // The host may be about to restart the meta by itself. That is blocked first, or the answer could be wrong a moment later.
    const stopped = await observeStoppedAndBlockRestart(meta);
    // Being stopped now is not enough, because a meta that its host has restarted may have exited again. Such a restart leaves
    // a copy of the config.ini that it used, so the meta has stayed down only if there is no `hosts_list` to read from a copy.
    if (stopped.done && (await readAutoRestartHostsList(meta)) === undefined) return;
    throw new MigrationError(
      "pegasus-meta-started-after-copy",
      "the meta server was started after the last copy, by its host or by hand. " +
        "Run the same command again: it copies what that meta server wrote.",
    );
  },
});
