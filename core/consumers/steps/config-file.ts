/**
 * Edits a consumer's files to name the destination, and restores them. If only the servers have changed since, the
 * original is restored byte for byte. If the user has edited a file by hand, those edits are kept and only the servers
 * are restored.
 */
import { z } from "zod";
import { EditError } from "../../editors/errors";
import { isRemovedHostError, Refusal } from "../../engine/errors";
import { editResultSchema, type EditResult } from "../../engine/file-edit";
import type { Observation } from "../../engine/step";
import { configLoadedSchema } from "../../engine/timeline";
import { lookUpServers } from "../../host/addresses";
import { readInterruptedWriteContent, type EditedFile } from "../../journal/in-place";
import {
  readOriginal,
  replaceContent,
  rewriteFile,
  saveOriginal,
  shouldSaveOriginal,
} from "../../journal/originals";
import type { EnsemblePair } from "../../zookeeper/server/ensemble";
import { createAlwaysApplyObserver } from "../../zookeeper/steps/definition/define-step";
import {
  diffConfigFile,
  formatFileLocation,
  ignoreEditError,
  loadConfigFiles,
  missingConfigFileProblem,
  readServerLists,
  toServerLists,
  writeServerLists,
  type ConfigFile,
  type HostScope,
  type LoadedConfigFile,
  type ServerLists,
} from "../config-files";
import { createServerClassifier } from "../connections";
import { createConsumerStepDefiner } from "../define-step";
import { isRollback, type ConsumerArgs, type ConsumerSchema, type HostContext } from "../driver";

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

/**
 * Defines the step that edits all files of one host. The param `loads` says when the server picks up a changed file.
 */
export function defineEditStep<Args extends ConsumerArgs>(kind: string, files: Files<Args>) {
  const computeChanges = async (context: HostContext<Args>, direction: Direction) =>
    computeFileChanges(context, await files.configFiles(context), direction);
  const planChanges = (context: HostContext<Args>) =>
    computeChanges(context, { from: context.from, to: context.to, restores: isRollback(context) });
  return createConsumerStepDefiner(files.schema)({
    kind,
    role: "edit",
    params: z.object({ loads: z.enum(["atStart", "atOnce", "unknown"]) }),
    result: editResultSchema.extend(configLoadedSchema.shape),
    describe({ consumer, to, shown = files.formatFiles(consumer), params: { loads } }) {
      const restores = isRollback({ to });
      const edit = `${restores ? "restore" : "edit"} ${shown}`;
      return {
        action: loads === "atOnce" ? `${edit}, which the server loads by itself` : edit,
        brief: restores ? edit : shown,
        undo: restores || loads !== "atStart" ? undefined : "restore the original",
      };
    },
    async observe(context) {
      // Before the first attempt, report "not done" without reading the files: clients are waiting, and `apply` leaves
      // correct files untouched.
      if (context.params.loads === "atOnce" && !context.applied && !context.has(context.step.id))
        return { done: false, found: "not edited yet" };
      const all = await Promise.all((await planChanges(context)).map(observeChangeApplied));
      return all.find(({ done }) => !done) ?? { done: true, found: all[0]?.found ?? "" };
    },
    async apply(context) {
      const result = await writeChanges(await planChanges(context));
      const loadedAt = new Date().toISOString();
      const isLoaded = context.params.loads === "atOnce" && (await files.loadNow?.(context));
      return isLoaded ? { ...result, loadedAt } : result;
    },
    async undo(context) {
      const changes = await computeChanges(context, { from: context.to, to: context.from, restores: true });
      // The original is saved before the first edit, so a file without an original was never edited.
      await writeChanges(changes.filter(({ hasOriginal }) => hasOriginal));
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
    describe: ({ consumer, shown = files.formatFiles(consumer) }) => ({
      action: `rewrite ${shown} unchanged, to test write access`,
    }),
    observe: createAlwaysApplyObserver("it was written", "not tried yet"),
    async apply(context) {
      for (const file of await loadConfigFiles(context, await files.configFiles(context)))
        await rewriteFile(toEditedFile(context, file), requireContent(file));
    },
  });
}

interface Direction extends EnsemblePair {
  /** Whether each file is restored to the user's original. */
  readonly restores: boolean;
}

/** The current content of one file, and the servers that it names. */
interface FileState {
  readonly file: LoadedConfigFile;
  readonly stored: EditedFile;
  readonly before: Buffer;
  readonly servers: ServerLists;
}

/** A file's current state together with its desired content. */
interface FileChange extends FileState {
  readonly after: Buffer;
  readonly wanted: ServerLists;
  readonly hasOriginal: boolean;
  /** Whether the current content must be saved as the original, for a rollback to restore. */
  readonly isOriginal: boolean;
}

async function observeChangeApplied({
  file,
  stored,
  servers,
  wanted,
}: FileChange): Promise<Observation<never>> {
  const where = formatFileLocation(file);
  if (await readInterruptedWriteContent(stored)) return { done: false, where, found: "an interrupted write" };
  const lists = file.settings.map((setting) => [servers, wanted].map((all) => all.get(setting)?.join(", ")));
  const [has, should] = lists.find(([actual, desired]) => actual !== desired) ?? lists[0] ?? [];
  return { done: has === should, where, found: `it names ${has}${has === should ? "" : `, not ${should}`}` };
}

async function writeChanges(changes: readonly FileChange[]): Promise<EditResult> {
  for (const { stored, after, isOriginal } of changes) {
    if (isOriginal) await saveOriginal(stored);
    await replaceContent(stored, after);
  }
  return {
    diffs: changes.map(({ file, before, after }) => ({
      where: formatFileLocation(file),
      diff: diffConfigFile(file, before, after),
    })),
  };
}

/** @throws Refusal if any file cannot be edited, before any file is written */
async function computeFileChanges(
  scope: HostScope,
  files: readonly ConfigFile[],
  direction: Direction,
): Promise<FileChange[]> {
  return Promise.all(
    (await loadConfigFiles(scope, files)).map(async (file) => {
      const before = requireContent(file);
      try {
        const current = {
          file,
          stored: toEditedFile(scope, file),
          before,
          servers: readServerLists(file, before),
        };
        return await (direction.restores ? planRestore : planEdit)(current, direction);
      } catch (error) {
        if (error instanceof EditError)
          throw new Refusal([{ where: formatFileLocation(file), ...error.problem }]);
        throw error;
      }
    }),
  );
}

async function planEdit(current: FileState, sides: EnsemblePair): Promise<FileChange> {
  const { file, stored, before, servers } = current;
  const wanted = toServerLists(file, sides.to);
  const named = [...servers.values()].flat();
  const isOriginal = await shouldSaveOriginal(
    stored,
    (await createServerClassifier(stored.host, sides, named))(named),
  );
  return {
    ...current,
    wanted,
    after: writeServerLists(file, before, wanted),
    hasOriginal: false,
    isOriginal,
  };
}

/**
 * Restores each setting exactly as the user wrote it, including names and order, if its original leads to `to` and not to
 * `from` now: its DNS records may have been changed. Any other setting is changed only if it names `from`.
 */
async function planRestore(current: FileState, sides: EnsemblePair): Promise<FileChange> {
  const { file, stored, before, servers } = current;
  const original = await readOriginal(stored);
  const originalServers = new Map(
    file.settings.map((setting) => [
      setting,
      (original && ignoreEditError(() => file.read(original, setting))) ?? [],
    ]),
  );
  const lookups = [...originalServers].map(
    async ([setting, then]) => [setting, await lookUpServers(stored.host, then)] as const,
  );
  const dialled = new Map(await Promise.all(lookups));
  const classifyServers = await createServerClassifier(
    stored.host,
    sides,
    [...dialled.values(), ...servers.values()].flat(),
  );
  const wanted = new Map(
    [...servers].map(([setting, now]) => {
      const { isTo, isFrom } = classifyServers(dialled.get(setting) ?? []);
      if (isTo && !isFrom) return [setting, originalServers.get(setting) ?? []];
      return [setting, classifyServers(now).isFrom ? sides.to.addresses : now];
    }),
  );
  const isUnchangedSinceEdit =
    original !== undefined &&
    [...wanted].every(([setting, wantedServers]) => wantedServers === originalServers.get(setting)) &&
    writeServerLists(file, original, servers).equals(before);
  const after = isUnchangedSinceEdit ? original : writeServerLists(file, before, wanted);
  return { ...current, wanted, after, hasOriginal: original !== undefined, isOriginal: false };
}

function requireContent(file: LoadedConfigFile): Buffer {
  if (file.content) return file.content;
  throw new Refusal([missingConfigFileProblem(file)]);
}

function toEditedFile({ host, runtime: { migration } }: HostScope, { path }: ConfigFile): EditedFile {
  return { host, migration, path };
}
