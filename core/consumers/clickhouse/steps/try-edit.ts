/**
 * Rewrites each file with its current content, using the same mechanism as the later edit, so that a file that cannot
 * be replaced is detected before any writer is fenced. Also records the file locations, in case the server is down
 * later.
 */
import { gatherInOrder, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { readEditedFile, rewriteFile } from "../../../journal/edited-file";
import type { EditedFile } from "../../../journal/in-place";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { nodesNotFoundProblem } from "../check-configuration";
import { readConfiguration } from "../configuration";
import { saveConfigLocations } from "../recorded-locations";
import type { ServerFacts } from "../server-facts";
import { defineClickHouseStep, type Subject } from "./define";
import { showPathsInDescription, UNKNOWN_PATHS_LABEL } from "./edit-config";

/** A trial runs in the preflight, and may run again just before the write pause. */
export type TrialTime = "preflight" | "before fence";

/** Keeps the ids of the two trials apart in one plan. */
export const TRIAL_ID_SUFFIXES: Readonly<Record<TrialTime, string>> = {
  preflight: "first",
  "before fence": "again",
};

export function tryEditStep(subject: Subject, server: ServerFacts, when: TrialTime): Step {
  const id = `try to edit ${subject.consumer.name} ${server.name} ${TRIAL_ID_SUFFIXES[when]}`;
  return tryEdit.step(showPathsInDescription(subject, server), { id, host: server.name, params: {} });
}

export const tryEdit = defineClickHouseStep({
  kind: "ck.tryEdit",
  role: "check",
  preview: { name: "a trial write of the consumers' files", runs: "never" },
  describe: ({ descriptionDetail: paths = UNKNOWN_PATHS_LABEL }) => ({
    action: `rewrite ${paths} unchanged, to test write access`,
  }),
  observe: createAlwaysApplyObserver("it was written", "not tried yet"),
  async apply(context) {
    const { host, runtime } = context;
    const configuration = await readConfiguration(context);
    const { loadedConfig, filesToEdit } = configuration;
    if (loadedConfig.state !== "known") throw loadedConfig.error;
    if (filesToEdit.length === 0)
      throw new Refusal([nodesNotFoundProblem({ name: host.name, configuration }, "migration")]);
    const files = filesToEdit.map(({ path }) => ({ host, migration: runtime.migration, path }));
    await gatherInOrder([rewriteUnchanged(files), saveConfigLocations(context, filesToEdit)]);
  },
});

async function rewriteUnchanged(files: readonly EditedFile[]): Promise<void> {
  for (const file of files) await rewriteFile(file, await readEditedFile(file, "ClickHouse's configuration"));
}
