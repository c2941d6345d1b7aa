/**
 * Writes the servers of the joined ensemble into a meta's config.ini, or puts the user's file back. For a recovery, it
 * also turns the recovery's switch on before and off afterwards. A meta reads its file only when it starts, so it is
 * started after each edit.
 */
import type { Direction } from "../../driver";
import { unifiedDiff } from "../../../editors/edit";
import { lineSecrets } from "../../../editors/secrets";
import { isTakenOut } from "../../../engine/errors";
import type { EditArgs, EditResult } from "../../../engine/file-edit";
import type { Step } from "../../../engine/step";
import { readCutOff } from "../../../journal/in-place";
import { keepOriginal, readEdited, readOriginal, replaceContent } from "../../../journal/originals";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import { readSettings } from "../config";
import { editedConfig, isOriginal, type ConfigEdit } from "../edited-config";
import { joinedEnsemble, type JoinedEnsemble } from "../joined-ensemble";
import type { Pegasus } from "../observe";

interface Args extends EditArgs, JoinedEnsemble {
  /** Value of `recover_from_replica_server`; absent if it does not change. */
  readonly recover?: "true" | "false";
}

/** One step for each meta. @param options `recover`: whether the metadata will be rebuilt */
export function editConfigSteps(
  { desired, facts }: Pegasus,
  options: Direction & { readonly recover: boolean },
): Step[] {
  const { configPath, method } = desired;
  const { restore, recover } = options;
  const values = recover ? "hosts_list and recover_from_replica_server = true" : "hosts_list";
  return facts.metas.map(({ name }) =>
    editConfig.step({
      id: `edit ${name}:${configPath}`,
      host: name,
      args: {
        ...joinedEnsemble(desired, options),
        recover: recover ? "true" : method === "recover" ? "false" : undefined,
      },
      says: restore && !recover ? `put ${configPath} back` : `edit ${configPath}: ${values}`,
      brief: restore && !recover ? undefined : `${configPath}: ${values}`,
      undo: restore ? undefined : "put the original back",
    }),
  );
}

/** One step for each meta. The metadata is rebuilt, so from now on a meta must find it when it starts. */
export function endRecoverySteps({ desired, facts }: Pegasus, direction: Direction): Step[] {
  const { configPath } = desired;
  return facts.metas.map(({ name }) =>
    editConfig.step({
      id: `end recovery in ${name}:${configPath}`,
      host: name,
      args: { ...joinedEnsemble(desired, direction), recover: "false" },
      says: direction.restore
        ? `put ${configPath} back`
        : `edit ${configPath}: recover_from_replica_server = false`,
      // The preview's summary shows only the last edit of a file, so this stands for both.
      brief: `${configPath}: hosts_list${direction.restore ? " as it was" : ""}, and recover_from_replica_server during the recovery`,
    }),
  );
}

export const editConfig = defineStep<Args, EditResult>({
  kind: "pg.edit",
  async observe(work) {
    const current = await readConfig(work);
    const edited = await editedConfig(editOf(work), current);
    const done = edited.equals(current) && !(await readCutOff(editOf(work)));
    return { done, found: done ? "as wanted" : `hosts_list ${readSettings(current).hostsList}` };
  },
  async apply(work) {
    const edit = editOf(work);
    const current = await readConfig(work);
    const edited = await editedConfig(edit, current);
    if (await isOriginal(edit, current)) await keepOriginal(edit);
    await replaceContent(edit, edited);
    const change = { before: current.toString("utf8"), after: edited.toString("utf8") };
    return { diff: unifiedDiff(edit.path, change, lineSecrets) };
  },
  async undo(work) {
    const edit = editOf(work);
    // The original is kept before the first edit. If there is none, nothing was edited.
    if (!(await readOriginal(edit))) return;
    const back = { ...edit, restore: true, recover: undefined };
    await replaceContent(edit, await editedConfig(back, await readConfig(work)));
  },
  canSkipUndo: async ({ step }, failure) => isTakenOut(failure, step.host),
});

function editOf({ args, host, world }: Work<Args>): ConfigEdit {
  return { ...args, host, migration: world.migration };
}

function readConfig(work: Work<Args>): Promise<Buffer> {
  return readEdited(editOf(work), "the meta server's config.ini");
}
