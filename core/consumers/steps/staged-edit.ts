/**
 * Prepares the edit of one host's files before the writers stop, for a repointing that the move begins itself. The edit step
 * (`config-file.ts`) then only installs what is staged. What was staged is known to this session alone. After a kill, the edit step
 * discards it, and edits the files as usual.
 */
import { z } from "zod";
import { ask } from "../../engine/ask";
import { defineProblem, Refusal } from "../../engine/errors";
import type { EditResult } from "../../engine/file-edit";
import { computeFingerprint } from "../../engine/fingerprint";
import { advise, SAME_COMMAND } from "../../engine/remedy";
import { isMountPoint } from "../../journal/in-place";
import { saveOriginal } from "../../journal/originals";
import {
  discardStagedFiles,
  installStagedFiles,
  stageFile,
  type StagingArea,
} from "../../journal/staged-files";
import { createAlwaysApplyObserver } from "../../zookeeper/steps/definition/define-step";
import { computeFileChecksums, type LoadedConfigFile } from "../config-files";
import { createConsumerStepDefiner, type ConsumerStepContext } from "../define-step";
import type { ConsumerArgs, ConsumerMove } from "../driver";
import {
  computePlannedChanges,
  toEditResult,
  warnOfDamagedOriginals,
  type DriverFiles,
  type FileChange,
} from "./file-changes";

type Context<Args = ConsumerArgs> = ConsumerStepContext<Args>;

export function defineStagingStep<Args extends ConsumerArgs>(kind: string, files: DriverFiles<Args>) {
  return createConsumerStepDefiner(files.schema)({
    kind,
    role: "prepare",
    /** See {@link fingerprintFiles}. Absent in an offline plan. */
    params: z.object({ reviewedFiles: z.string().optional() }),
    describe: ({ consumer, descriptionDetail: paths = files.formatFiles(consumer) }) => ({
      action: `prepare the edit of ${paths} in a hidden directory`,
      undo: "remove that directory",
    }),
    observe: createAlwaysApplyObserver("prepared", "not prepared yet"),
    async apply(context) {
      const staging = await ask(stageEdit(context, files, context.params.reviewedFiles));
      if (staging.state === "known") return;
      if (staging.error.problems.some(fileChangedProblem.matches)) throw staging.error;
      // The edit step does without, and decides what a broken host means. It must not block the rollback that may repair it.
      context.warn(
        `${context.host.name}: its edit could not be prepared before the pause: ${staging.reason}`,
      );
    },
    async undo(context) {
      context.runtime.state.stagedEdits.delete(toKey(context));
      // No program reads a staged file, so an undo need not wait for its host. The next move there removes it.
      const removal = await ask(discardStagedFiles(toStagingArea(context)));
      if (removal.state === "unknown")
        context.warn(`${context.step.host}: its prepared files could not be removed: ${removal.reason}`);
    },
  });
}

/** Builds the id and the params of one host's staging step. */
export function toStagingOptions({ consumer, files }: ConsumerMove<ConsumerArgs, unknown>, host: string) {
  const reviewedFiles = files && fingerprintFiles(files.filter((file) => file.host === host));
  return { id: `stage ${consumer.name} ${host}`, host, params: { reviewedFiles } };
}

/** Identifies the content of one host's files, as the plan has read it. */
function fingerprintFiles(files: readonly LoadedConfigFile[]): string {
  return computeFingerprint(computeFileChecksums(files));
}

async function stageEdit<Args extends ConsumerArgs>(
  context: Context<Args>,
  files: DriverFiles<Args>,
  reviewedFiles: string | undefined,
): Promise<void> {
  const { host, runtime } = context;
  const area = toStagingArea(context);
  runtime.state.stagedEdits.delete(toKey(context));
  const changes = await computePlannedChanges(context, files);
  const isAsReviewed =
    reviewedFiles === undefined || reviewedFiles === fingerprintFiles(changes.map(({ file }) => file));
  if (!isAsReviewed) throw new Refusal([fileChangedProblem(host.name, formatPaths(changes))]);
  // No file can be renamed over a mount point.
  const mountPoints = await Promise.all(changes.map(({ handle }) => isMountPoint(handle)));
  if (mountPoints.includes(true)) return;

  warnOfDamagedOriginals(context, changes);
  await discardStagedFiles(area);
  for (const {
    handle,
    currentContent: oldContent,
    desiredContent: newContent,
    mustSaveOriginal,
  } of changes) {
    if (mustSaveOriginal) await saveOriginal(handle);
    const isUnchanged = await stageFile(area, { path: handle.path, oldContent, newContent });
    if (!isUnchanged) throw new Refusal([fileChangedProblem(host.name, handle.path)]);
  }
  await host.warmUp();
  runtime.state.stagedEdits.set(toKey(context), toEditResult(changes));
}

/** Whether this session has staged the host's edit. That stays true once the edit is installed. */
export function isEditStaged(context: Context): boolean {
  return context.runtime.state.stagedEdits.has(toKey(context));
}

/** Removes what an earlier session may have staged. A failure is ignored: leftovers do no harm, and a read-only disk may need no edit. */
export async function discardEarlierStaging(context: Context): Promise<void> {
  await ask(discardStagedFiles(toStagingArea(context)));
}

/**
 * Installs the edit that this session has staged.
 * @returns undefined if the files have yet to be edited
 * @throws Refusal if a file has changed since it was staged
 */
export async function installStagedEdit(context: Context): Promise<EditResult | undefined> {
  const staged = context.runtime.state.stagedEdits.get(toKey(context));
  if (!staged) return undefined;
  const changedPath = await installStagedFiles(toStagingArea(context));
  if (changedPath !== undefined) throw new Refusal([fileChangedProblem(context.host.name, changedPath)]);
  return staged;
}

function toKey({ consumer, step }: Context): string {
  return `${consumer.name} ${step.host}`;
}

function toStagingArea({ host, runtime: { migration }, consumer }: Context): StagingArea {
  return { host, migration, consumer: consumer.name };
}

function formatPaths(changes: readonly FileChange[]): string {
  return changes.map(({ file }) => file.path).join(", ");
}

const fileChangedProblem = defineProblem("config-file-changed", (host: string, path: string) => ({
  where: `${host}:${path}`,
  message: "this file has changed since the move was planned, and was not edited.",
  ...advise`Suspend whatever changes it, and run ${SAME_COMMAND} again.`,
}));
