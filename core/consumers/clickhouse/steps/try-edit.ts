/**
 * Rewrites each file with its current content, using the same mechanism as the later edit, so that a file that cannot
 * be replaced is detected before any writer is fenced. Also records the file locations, in case the server is down
 * later.
 */
import { Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { readEditedFile, rewriteFile } from "../../../journal/originals";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { nodesNotFoundProblem } from "../check-configuration";
import { readConfiguration } from "../configuration";
import type { ReplicaServerFacts } from "../facts";
import { saveConfigLocations } from "../recorded-locations";
import { defineClickHouseStep, type Subject } from "./define";
import { addDisplayedConfigPaths, formatFiles } from "./edit-config";

/** `first` is the trial in the preflight, and `again` is the trial just before the fence. */
export type TrialTime = "first" | "again";

export function tryEditStep(subject: Subject, server: ReplicaServerFacts, when: TrialTime): Step {
  const id = `try to edit ${subject.consumer.name} ${server.name} ${when}`;
  return tryEdit.step(addDisplayedConfigPaths(subject, server), { id, host: server.name, params: {} });
}

export const tryEdit = defineClickHouseStep({
  kind: "ck.tryEdit",
  role: "check",
  preview: { name: "a trial write of the consumers' files", runs: "never" },
  describe: ({ descriptionDetail: paths = formatFiles() }) => ({
    action: `rewrite ${paths} unchanged, to test write access`,
  }),
  observe: createAlwaysApplyObserver("it was written", "not tried yet"),
  async apply(context) {
    const { host, runtime } = context;
    const configuration = await readConfiguration(context);
    const { loadFailure, filesToEdit } = configuration;
    if (loadFailure) throw loadFailure.error;
    if (filesToEdit.length === 0)
      throw new Refusal([nodesNotFoundProblem({ name: host.name, configuration }, "migration")]);
    for (const { path } of filesToEdit) {
      const file = { host, migration: runtime.migration, path };
      await rewriteFile(file, await readEditedFile(file, "ClickHouse's configuration"));
    }
    await saveConfigLocations(context, filesToEdit);
  },
});
