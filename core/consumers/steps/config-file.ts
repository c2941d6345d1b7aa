/**
 * The step that changes the ZooKeeper servers in the configuration files on one of a consumer's hosts. Each driver defines its
 * own kind of this step, such as `kafka.edit`. `file-changes.ts` computes the new contents, and this file writes them.
 *
 * Before a file is first edited, a copy is saved on its host as the *original*.
 *
 * | when                    | what happens to each file                                        |
 * | ----------------------- | ---------------------------------------------------------------- |
 * | the step of a migration | the original is saved, and the target's servers are written      |
 * | the step of a rollback  | the source's servers are restored, from the original if possible |
 * | the undo of the step    | the servers of `from` are restored, if the file has an original  |
 */
import { z } from "zod";
import { gatherInOrder, isRemovedHostError } from "../../engine/errors";
import { editResultSchema, type EditResult } from "../../engine/file-edit";
import type { Observation } from "../../engine/step";
import { configLoadedSchema } from "../../engine/timeline";
import { replaceContent } from "../../journal/edited-file";
import { readInterruptedWriteContent } from "../../journal/in-place";
import { saveOriginal } from "../../journal/originals";
import { isAboutToApply } from "../../zookeeper/steps/definition/define-step";
import { formatFileLocation } from "../config-files";
import { createConsumerStepDefiner, type ConsumerStepContext } from "../define-step";
import { isRollback, type ConsumerArgs, type HostContext } from "../driver";
import {
  computePlannedChanges,
  computeRestores,
  toEditResult,
  warnOfDamagedOriginals,
  type DriverFiles,
  type FileChange,
} from "./file-changes";
import { discardEarlierStaging, installStagedEdit, isEditStaged } from "./staged-edit";

/**
 * When the server loads the changed files. The planner chooses this, and stores it in the step's param `loads`:
 *
 * - `atStart`: only when a later step restarts the server. Until then, the edit can be undone.
 * - `atOnce`: the server watches its files, and would load them within seconds. Its clients are waiting, so the step does not
 *   wait for that, and calls `loadNow`.
 * - `unknown`: possibly at any time.
 *
 * With the last two, the planner must mark the step as the point of no return, so that the engine never calls its `undo`.
 */
const loadTimeSchema = z.enum(["atStart", "atOnce", "unknown"]);
export type LoadTime = z.output<typeof loadTimeSchema>;

export function defineEditStep<Args extends ConsumerArgs>(kind: string, files: DriverFiles<Args>) {
  return createConsumerStepDefiner(files.schema)({
    kind,
    role: "edit",
    params: z.object({ loads: loadTimeSchema }),
    result: editResultSchema.extend(configLoadedSchema.shape),
    describe({ consumer, to, descriptionDetail, params }) {
      const paths = descriptionDetail ?? files.formatFiles(consumer);
      return isRollback({ to }) ? describeRestore(paths, params.loads) : describeEdit(paths, params.loads);
    },
    async observe(context) {
      // Clients are waiting, so do not read the files before the first attempt. `apply` leaves correct files untouched anyway.
      const isUrgent = context.params.loads === "atOnce" || isEditStaged(context);
      if (isUrgent && isAboutToApply(context)) return { done: false, found: "not edited yet" };
      // The request that has installed the edit has compared the files. They are read again once the writers have resumed.
      if (context.applied && isEditStaged(context))
        return { done: true, found: "the prepared files are in place" };
      return observeAllWritten(await computePlannedChanges(context, files));
    },
    async apply(context) {
      const result = (await installStagedEdit(context)) ?? (await editFiles(context, files));
      if (context.params.loads !== "atOnce") return result;
      // The timeline needs the time at which the server gives up its old session, which is when the loading begins.
      const loadedAt = new Date().toISOString();
      const isLoaded = await files.loadNow?.(context);
      return isLoaded ? { ...result, loadedAt } : result;
    },
    async undo(context) {
      await applyChanges(context, await computeUndoChanges(context, files));
    },
    canSkipUndo: async ({ step }, failure) => isRemovedHostError(failure, step.host),
  });
}

function describeEdit(paths: string, loads: LoadTime) {
  const undo = loads === "atStart" ? "restore the original" : undefined;
  return { action: mentionLoading(`edit ${paths}`, loads), brief: paths, undo };
}

function describeRestore(paths: string, loads: LoadTime) {
  const brief = `restore ${paths}`;
  return { action: mentionLoading(brief, loads), brief, undo: undefined };
}

function mentionLoading(action: string, loads: LoadTime): string {
  return loads === "atOnce" ? `${action}, which the server loads by itself` : action;
}

async function editFiles<Args extends ConsumerArgs>(
  context: ConsumerStepContext<Args>,
  files: DriverFiles<Args>,
): Promise<EditResult> {
  const discarding = files.mayStageEdits?.(context.consumer) ? discardEarlierStaging(context) : undefined;
  const [, changes] = await gatherInOrder([discarding, computePlannedChanges(context, files)]);
  return applyChanges(context, changes);
}

async function computeUndoChanges<Args>(
  context: HostContext<Args>,
  files: DriverFiles<Args>,
): Promise<FileChange[]> {
  const reversed = { ...context, from: context.to, to: context.from };
  const restores = await computeRestores(reversed, await files.configFiles(context));
  // A file without an original was never edited.
  return restores.filter(({ hasOriginal }) => hasOriginal);
}

/** Reports the first file that still has to be written or, if there is none, what the first file names. */
async function observeAllWritten(changes: readonly FileChange[]): Promise<Observation<never>> {
  const observations = await Promise.all(changes.map(observeWritten));
  const unwritten = observations.find(({ done }) => !done);
  if (unwritten) return unwritten;
  return { done: true, found: observations[0]?.found ?? "" };
}

async function observeWritten(change: FileChange): Promise<Observation<never>> {
  const { file, handle, currentServers, desiredServers } = change;
  const where = formatFileLocation(file);
  if (await readInterruptedWriteContent(handle)) return { done: false, where, found: "an interrupted write" };
  const lists = file.settings.map((setting) => ({
    current: currentServers.get(setting)?.join(", "),
    desired: desiredServers.get(setting)?.join(", "),
  }));
  const outdated = lists.find(({ current, desired }) => current !== desired);
  // The desired servers have ports, which the file may do without.
  if (outdated && !change.desiredContent.equals(change.currentContent))
    return { done: false, where, found: `it names ${outdated.current}, not ${outdated.desired}` };
  return { done: true, where, found: `it names ${lists[0]?.current}` };
}

async function applyChanges(
  context: ConsumerStepContext<ConsumerArgs>,
  changes: readonly FileChange[],
): Promise<EditResult> {
  warnOfDamagedOriginals(context, changes);
  for (const { handle, desiredContent, mustSaveOriginal } of changes) {
    if (mustSaveOriginal) await saveOriginal(handle);
    await replaceContent(handle, desiredContent);
  }
  return toEditResult(changes);
}
