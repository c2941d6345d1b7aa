/**
 * Edits a consumer's files to name the destination, and restores them. If only the servers have changed since, the
 * original is restored byte for byte. If the user has edited a file by hand, those edits are kept and only the servers
 * are restored.
 */
import { z } from "zod";
import { EditError } from "../../editors/errors";
import { isTakenOut, Refusal } from "../../engine/errors";
import { editResultSchema, type EditResult } from "../../engine/file-edit";
import type { Observation } from "../../engine/step";
import { readCutOff, type EditedFile } from "../../journal/in-place";
import { isToBeKept, keepOriginal, readOriginal, replaceContent, rewrite } from "../../journal/originals";
import { runsOnce } from "../../zookeeper/steps/definition/define-step";
import {
  diffOf,
  loadFiles,
  missingFile,
  naming,
  placeOf,
  readAll,
  unlessBroken,
  writeAll,
} from "../config-files";
import type { ConfigFile, FoundFile, OnHost, Servers } from "../config-files";
import { sidesOn } from "../connected";
import { consumerStepDefiner } from "../define-step";
import { isRollback, type ConsumerArgs, type ConsumerSchema, type HostContext } from "../driver";
import type { FromTo } from "../../zookeeper/server/ensemble";

interface Files<Args> {
  readonly schema: ConsumerSchema<Args>;
  configFiles(context: HostContext<Args>): Promise<readonly ConfigFile[]>;
  /** Describes the files for the preview, using only the consumer's arguments. */
  formatFiles(consumer: Args): string;
  /**
   * Makes a server that watches its files load them immediately, because its clients are waiting. May fail silently.
   */
  loadNow?(context: HostContext<Args>): Promise<unknown>;
}

/**
 * Defines the step that edits all files of one host. The param `loads` says when the server picks up a changed file.
 */
export function defineEditStep<Args extends ConsumerArgs>(kind: string, files: Files<Args>) {
  const changesOn = async (context: HostContext<Args>, direction: Direction) =>
    readChanges(context, await files.configFiles(context), direction);
  const planned = (context: HostContext<Args>) =>
    changesOn(context, { from: context.from, to: context.to, restores: isRollback(context) });
  return consumerStepDefiner(files.schema)({
    kind,
    role: "edit",
    params: z.object({ loads: z.enum(["atStart", "atOnce", "unknown"]) }),
    result: editResultSchema,
    describe({ consumer, to, shown = files.formatFiles(consumer), params: { loads } }) {
      const restores = isRollback({ to });
      const edit = `${restores ? "restore" : "edit"} ${shown}`;
      return {
        action: loads === "atOnce" ? `${edit}: the cutover, since the server loads it by itself` : edit,
        brief: restores ? edit : shown,
        undo: restores || loads !== "atStart" ? undefined : "restore the original",
      };
    },
    async observe(context) {
      // Skip the first observation, because clients are waiting and `apply` leaves correct files untouched.
      if (context.params.loads === "atOnce" && !context.applied && !context.has(context.step.id))
        return { done: false, found: "not edited yet" };
      const all = await Promise.all((await planned(context)).map(observationOf));
      return all.find(({ done }) => !done) ?? { done: true, found: all[0]?.found ?? "" };
    },
    async apply(context) {
      const result = await write(await planned(context));
      if (context.params.loads === "atOnce") await files.loadNow?.(context);
      return result;
    },
    async undo(context) {
      const changes = await changesOn(context, { from: context.to, to: context.from, restores: true });
      // The original is saved before the first edit, so a file without an original was never edited.
      await write(changes.filter(({ hasOriginal }) => hasOriginal));
    },
    canSkipUndo: async ({ step }, failure) => isTakenOut(failure, step.host),
  });
}

/**
 * Defines the step that rewrites each file of one host with its current content, using the same mechanism as the later
 * edit. A file that cannot be replaced is thus detected before any writer is fenced.
 */
export function defineTrialWriteStep<Args extends ConsumerArgs>(kind: string, files: Files<Args>) {
  return consumerStepDefiner(files.schema)({
    kind,
    role: "check",
    preview: { name: "a trial write of the consumers' files", runs: "never" },
    params: z.object({}),
    describe: ({ consumer, shown = files.formatFiles(consumer) }) => ({
      action: `rewrite ${shown} unchanged, to test write access`,
    }),
    observe: runsOnce("it was written", "not tried yet"),
    async apply(context) {
      for (const file of await loadFiles(context, await files.configFiles(context)))
        await rewrite(storedAs(context, file), contentOf(file));
    },
  });
}

interface Direction extends FromTo {
  /** Whether each file is restored to the user's original. */
  readonly restores: boolean;
}

/** The current content of one file, and the servers that it names. */
interface Current {
  readonly file: FoundFile;
  readonly stored: EditedFile;
  readonly before: Buffer;
  readonly servers: Servers;
}

/** A file's current state together with its desired content. */
interface Change extends Current {
  readonly after: Buffer;
  readonly wanted: Servers;
  readonly hasOriginal: boolean;
  /** Whether the current content must be saved as the original, for a rollback to restore. */
  readonly isOriginal: boolean;
}

async function observationOf({ file, stored, servers, wanted }: Change): Promise<Observation<never>> {
  const where = placeOf(file);
  if (await readCutOff(stored)) return { done: false, where, found: "an interrupted write" };
  const lists = file.settings.map((setting) => [servers, wanted].map((all) => all.get(setting)?.join(", ")));
  const [has, should] = lists.find(([actual, desired]) => actual !== desired) ?? lists[0] ?? [];
  return { done: has === should, where, found: `it names ${has}${has === should ? "" : `, not ${should}`}` };
}

async function write(changes: readonly Change[]): Promise<EditResult> {
  for (const { stored, after, isOriginal } of changes) {
    if (isOriginal) await keepOriginal(stored);
    await replaceContent(stored, after);
  }
  return {
    diffs: changes.map(({ file, before, after }) => ({
      where: placeOf(file),
      diff: diffOf(file, before, after),
    })),
  };
}

/** @throws Refusal if any file cannot be edited, before any file is written */
async function readChanges(
  on: OnHost,
  files: readonly ConfigFile[],
  direction: Direction,
): Promise<Change[]> {
  return Promise.all(
    (await loadFiles(on, files)).map(async (file) => {
      const before = contentOf(file);
      try {
        const current = { file, stored: storedAs(on, file), before, servers: readAll(file, before) };
        return await (direction.restores ? restoring : editing)(current, direction);
      } catch (error) {
        if (error instanceof EditError) throw new Refusal([{ where: placeOf(file), ...error.problem }]);
        throw error;
      }
    }),
  );
}

async function editing(current: Current, sides: FromTo): Promise<Change> {
  const { file, stored, before, servers } = current;
  const wanted = naming(file, sides.to);
  const named = [...servers.values()].flat();
  const isOriginal = await isToBeKept(stored, (await sidesOn(stored.host, sides, named))(named));
  return { ...current, wanted, after: writeAll(file, before, wanted), hasOriginal: false, isOriginal };
}

/**
 * Restores each setting whose original named the source exactly as the user wrote it, including names and order. Any
 * other setting is changed only if it names `from`.
 */
async function restoring(current: Current, sides: FromTo): Promise<Change> {
  const { file, stored, before, servers } = current;
  const original = await readOriginal(stored);
  const had = new Map(
    file.settings.map((one) => [one, (original && unlessBroken(() => file.read(original, one))) ?? []]),
  );
  const sidesOf = await sidesOn(stored.host, sides, [...had.values(), ...servers.values()].flat());
  const wanted = new Map(
    [...servers].map(([setting, now]) => {
      const then = had.get(setting) ?? [];
      return [setting, sidesOf(then).isTo ? then : sidesOf(now).isFrom ? sides.to.addresses : now];
    }),
  );
  const isOurs =
    original !== undefined &&
    [...wanted].every(([setting, some]) => some === had.get(setting)) &&
    writeAll(file, original, servers).equals(before);
  const after = isOurs ? original : writeAll(file, before, wanted);
  return { ...current, wanted, after, hasOriginal: original !== undefined, isOriginal: false };
}

function contentOf(file: FoundFile): Buffer {
  if (file.content) return file.content;
  throw new Refusal([missingFile(file)]);
}

function storedAs({ host, runtime: { migration } }: OnHost, { path }: ConfigFile): EditedFile {
  return { host, migration, path };
}
