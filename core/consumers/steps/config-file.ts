/**
 * Edits a consumer's files so that they name the other ensemble, and restores them. If only the servers have changed
 * since, the original is restored byte for byte. If somebody has edited the file by hand, those edits are kept and only
 * the servers are restored.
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
  /** For the reviewer: the paths, as far as the arguments have them. */
  formatFiles(consumer: Args): string;
  /** For a server that loads its files by itself: makes it do so now, since its clients wait. It may fail in silence. */
  loadNow?(context: HostContext<Args>): Promise<unknown>;
}

/** Defines the step that edits all files of one host. Its `loads` says when the server takes a changed file. */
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
      // Clients are waiting, and files that are right already are not written.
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
      // The original is kept before the first edit. If there is none, nothing was edited.
      await write(changes.filter(({ hasOriginal }) => hasOriginal));
    },
    canSkipUndo: async ({ step }, failure) => isTakenOut(failure, step.host),
  });
}

/**
 * Defines the step that writes each file of one host with its present content, in the same way as the later edit. So we
 * find a file that cannot be replaced before any writer is fenced.
 */
export function defineTrialWriteStep<Args extends ConsumerArgs>(kind: string, files: Files<Args>) {
  return consumerStepDefiner(files.schema)({
    kind,
    role: "check",
    preview: { name: "a trial write of the consumers' files", runs: "never" },
    params: z.object({}),
    describe: ({ consumer, shown = files.formatFiles(consumer) }) => ({
      action: `write ${shown} as it is: whether it can be replaced`,
    }),
    observe: runsOnce("it was written", "not tried yet"),
    async apply(context) {
      for (const file of await loadFiles(context, await files.configFiles(context)))
        await rewrite(storedAs(context, file), contentOf(file));
    },
  });
}

interface Direction extends FromTo {
  /** Whether each file gets what the user had there. */
  readonly restores: boolean;
}

/** What one file has. */
interface Current {
  readonly file: FoundFile;
  readonly stored: EditedFile;
  readonly before: Buffer;
  readonly servers: Servers;
}

/** And what it should have. */
interface Change extends Current {
  readonly after: Buffer;
  readonly wanted: Servers;
  readonly hasOriginal: boolean;
  /** Whether it is the file that a rollback must restore. */
  readonly isOriginal: boolean;
}

async function observationOf({ file, stored, servers, wanted }: Change): Promise<Observation<never>> {
  const where = placeOf(file);
  if (await readCutOff(stored)) return { done: false, where, found: "an interrupted write" };
  const lists = file.settings.map((one) => [servers, wanted].map((all) => all.get(one)?.join(", ")));
  const [has, should] = lists.find(([one, other]) => one !== other) ?? lists[0] ?? [];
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

/** @throws Refusal if one of the files cannot be edited. Then none is. */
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
 * If the original named the source, its servers come back as the user wrote them (names, order). Any other setting stays
 * as it is, unless it names `from`.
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
