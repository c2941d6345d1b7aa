/**
 * Defines the steps that touch the files of a generic or Kafka consumer, and the functions that plan them for one host.
 * `KIND.tryEdit` rewrites the files unchanged before the move, `KIND.stage` may prepare their edit, and `KIND.edit` writes the
 * destination's addresses afterwards.
 */
import type { Step } from "../../engine/step";
import type { ConfigFile } from "../config-files";
import type { ConsumerAndEnsembles, ConsumerMove, ConsumerSchema } from "../driver";
import { defineEditStep } from "../steps/config-file";
import type { DriverFiles } from "../steps/file-changes";
import { defineStagingStep, toStagingOptions } from "../steps/staged-edit";
import { defineTrialWriteStep } from "../steps/trial-write";
import type { ProgramArgs } from "./args";

export function defineFileSteps<Args extends ProgramArgs>(
  schema: ConsumerSchema<Args>,
  listFiles: (consumer: Args) => ConfigFile[],
) {
  const kind = schema.shape.kind.value;
  const files: DriverFiles<Args> = {
    schema,
    configFiles: async ({ consumer }) => listFiles(consumer),
    formatFiles: (consumer) => formatPaths(listFiles(consumer)),
    mayStageEdits: ({ reload }) => reload !== undefined,
  };
  const trialWrite = defineTrialWriteStep(`${kind}.tryEdit`, files);
  const staging = defineStagingStep(`${kind}.stage`, files);
  const edit = defineEditStep(`${kind}.edit`, files);

  function planTrialWrite(subject: ConsumerAndEnsembles<Args>, host: string): Step {
    return trialWrite.step(subject, { id: `try to edit ${subject.consumer.name} ${host}`, host, params: {} });
  }

  function planStaging(move: ConsumerMove<Args, unknown>, host: string): Step {
    return staging.step(move, toStagingOptions(move, host));
  }

  function planEdit(subject: ConsumerAndEnsembles<Args>, host: string): Step {
    const id = `edit ${subject.consumer.name} ${host}`;
    // A program with a reload command may also watch its files. It is then unknown when the program loads the edit, so the edit
    // cannot be undone safely. Any other program loads its files only when it starts.
    const mayWatchFiles = subject.consumer.reload !== undefined;
    if (mayWatchFiles)
      return edit.step(subject, { id, host, params: { loads: "unknown" }, pointOfNoReturn: true });
    return edit.step(subject, { id, host, params: { loads: "atStart" } });
  }

  return { definitions: [trialWrite, staging, edit], planTrialWrite, planStaging, planEdit };
}

function formatPaths(files: readonly ConfigFile[]): string {
  return files.map(({ path }) => path).join(", ");
}
