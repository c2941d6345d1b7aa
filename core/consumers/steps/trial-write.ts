/**
 * The step that rewrites each configuration file of one host with its current content, using the same mechanism as the later
 * edit (`config-file.ts`). A file that cannot be replaced is thus detected before any writer is paused.
 */
import { rewriteFile } from "../../journal/edited-file";
import { createAlwaysApplyObserver } from "../../zookeeper/steps/definition/define-step";
import { loadConfigFiles } from "../config-files";
import { createConsumerStepDefiner } from "../define-step";
import type { ConsumerArgs } from "../driver";
import type { DriverFiles } from "./config-file";
import { requireContent, toEditedFile } from "./file-changes";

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
      for (const file of await loadConfigFiles(context, await files.configFiles(context)))
        await rewriteFile(toEditedFile(context, file), requireContent(file));
    },
  });
}
