/**
 * The steps that edit the configuration files on one of a consumer's hosts, and that test beforehand whether those files can be
 * written. `file-changes.ts` computes the new contents.
 */
import { z } from "zod";
import { isRemovedHostError } from "../../engine/errors";
import { editResultSchema, type EditResult } from "../../engine/file-edit";
import type { Observation } from "../../engine/step";
import { configLoadedSchema } from "../../engine/timeline";
import { readInterruptedWriteContent } from "../../journal/in-place";
import { replaceContent, rewriteFile, saveOriginal } from "../../journal/originals";
import { createAlwaysApplyObserver, isAboutToApply } from "../../zookeeper/steps/definition/define-step";
import { diffConfigFile, formatFileLocation, loadConfigFiles, type ConfigFile } from "../config-files";
import { createConsumerStepDefiner } from "../define-step";
import { isRollback, type ConsumerArgs, type ConsumerSchema, type HostContext } from "../driver";
import {
  computeFileChanges,
  requireContent,
  toEditedFile,
  type Direction,
  type FileChange,
} from "./file-changes";

/** How a driver finds and describes its files. */
interface Files<Args> {
  readonly schema: ConsumerSchema<Args>;
  configFiles(context: HostContext<Args>): Promise<readonly ConfigFile[]>;
  /** Describes the files for the preview, using only the consumer's arguments. */
  formatFiles(consumer: Args): string;
  /**
   * Makes a server that watches its files load them immediately, because its clients are waiting.
   * @returns whether it has loaded them
   */
  loadNow?(context: HostContext<Args>): Promise<boolean>;
}

/** When a server picks up a changed file: at its next start, immediately, or possibly at any time. */
const loadTimeSchema = z.enum(["atStart", "atOnce", "unknown"]);
export type LoadTime = z.output<typeof loadTimeSchema>;

/** Defines the step that edits all files of one host, or restores them in a rollback. */
export function defineEditStep<Args extends ConsumerArgs>(kind: string, files: Files<Args>) {
  const computeChangesInDirection = async (context: HostContext<Args>, direction: Direction) =>
    computeFileChanges(context, await files.configFiles(context), direction);
  const computeForwardChanges = (context: HostContext<Args>) =>
    computeChangesInDirection(context, { from: context.from, to: context.to, restores: isRollback(context) });
  return createConsumerStepDefiner(files.schema)({
    kind,
    role: "edit",
    params: z.object({ loads: loadTimeSchema }),
    result: editResultSchema.extend(configLoadedSchema.shape),
    describe: ({ consumer, to, descriptionDetail: paths = files.formatFiles(consumer), params }) =>
      describeEdit(paths, { restores: isRollback({ to }), loads: params.loads }),
    async observe(context) {
      // Before the first attempt, report "not done" without reading the files: clients are waiting, and `apply` leaves
      // correct files untouched.
      if (context.params.loads === "atOnce" && isAboutToApply(context))
        return { done: false, found: "not edited yet" };
      const changes = await computeForwardChanges(context);
      const observations = await Promise.all(changes.map(observeChangeApplied));
      return observations.find(({ done }) => !done) ?? { done: true, found: observations[0]?.found ?? "" };
    },
    async apply(context) {
      const result = await writeChanges(await computeForwardChanges(context));
      const loadedAt = new Date().toISOString();
      const isLoaded = context.params.loads === "atOnce" && (await files.loadNow?.(context));
      return isLoaded ? { ...result, loadedAt } : result;
    },
    async undo(context) {
      const changes = await computeChangesInDirection(context, {
        from: context.to,
        to: context.from,
        restores: true,
      });
      // The original is saved before the first edit, so a file without an original was never edited.
      await writeChanges(changes.filter(({ restoresFromOriginal }) => restoresFromOriginal));
    },
    canSkipUndo: async ({ step }, failure) => isRemovedHostError(failure, step.host),
  });
}

/**
 * Defines the step that rewrites each file of one host with its current content, using the same mechanism as the later
 * edit. A file that cannot be replaced is thus detected before any writer is fenced.
 */
export function defineTrialWriteStep<Args extends ConsumerArgs>(kind: string, files: Files<Args>) {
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

function describeEdit(
  paths: string,
  { restores, loads }: { readonly restores: boolean; readonly loads: LoadTime },
) {
  const edit = `${restores ? "restore" : "edit"} ${paths}`;
  // Once a server may have loaded the file, the edit is the point of no return.
  const canUndo = !restores && loads === "atStart";
  return {
    action: loads === "atOnce" ? `${edit}, which the server loads by itself` : edit,
    brief: restores ? edit : paths,
    undo: canUndo ? "restore the original" : undefined,
  };
}

async function observeChangeApplied({
  file,
  stored,
  currentServers,
  desiredServers,
}: FileChange): Promise<Observation<never>> {
  const where = formatFileLocation(file);
  if (await readInterruptedWriteContent(stored)) return { done: false, where, found: "an interrupted write" };
  const lists = file.settings.map((setting) => ({
    current: currentServers.get(setting)?.join(", "),
    desired: desiredServers.get(setting)?.join(", "),
  }));
  const outdated = lists.find(({ current, desired }) => current !== desired);
  if (outdated) return { done: false, where, found: `it names ${outdated.current}, not ${outdated.desired}` };
  return { done: true, where, found: `it names ${lists[0]?.current}` };
}

async function writeChanges(changes: readonly FileChange[]): Promise<EditResult> {
  for (const { stored, after, mustSaveOriginal } of changes) {
    if (mustSaveOriginal) await saveOriginal(stored);
    await replaceContent(stored, after);
  }
  return {
    diffs: changes.map(({ file, before, after }) => ({
      where: formatFileLocation(file),
      diff: diffConfigFile(file, before, after),
    })),
  };
}
