/**
 * The step that rewrites each configuration file of one host with its current content, using the same mechanism as the later
 * edit (`config-file.ts`). It also saves the original. A file that cannot be replaced, or a disk without room for
 * the original, is thus detected before any writer is paused.
 */
import { rewriteFile } from "../../journal/edited-file";
import { saveOriginal } from "../../journal/originals";
import { createAlwaysApplyObserver } from "../../zookeeper/steps/definition/define-step";
import { createConsumerStepDefiner } from "../define-step";
import type { ConsumerArgs } from "../driver";
import { computePlannedChanges, type DriverFiles } from "./file-changes";

export function defineTrialWriteStep<Args extends ConsumerArgs>(kind: string, files: DriverFiles<Args>) {
  return createConsumerStepDefiner(files.schema)({
    kind,
    role: "check",
    preview: { name: "a trial write of the consumers' files", runs: "never" },
    describe: ({ consumer, descriptionDetail: paths = files.formatFiles(consumer) }) => ({
      action: `rewrite ${paths} unchanged, to test write access`,
    }),
    observe: createAlwaysApplyObserver("it was written", "not tried yet"),
    async apply(context) {
      for (const { handle, currentContent, mustSaveOriginal } of await computePlannedChanges(
        context,
        files,
      )) {
        if (mustSaveOriginal) await saveOriginal(handle);
        await rewriteFile(handle, currentContent);
      }
    },
  });
}
