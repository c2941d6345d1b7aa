/**
 * The step that repoints a Pegasus meta server: writes the destination's servers into `hosts_list` in its config.ini
 * or, in a rollback, restores the user's value. `../edited-config.ts` computes the new content. A meta server reads its
 * file only on start, so a start follows each edit.
 *
 * If Pegasus rebuilds its metadata (a *recovery*), the step runs twice. The first edit also switches the *recovery flag*
 * `recover_from_replica_server` on, and the second switches it off again.
 */
import { z } from "zod";
import { formatUnifiedDiff } from "../../../editors/edit";
import { findLineSecrets } from "../../../editors/secrets";
import { isRemovedHostError } from "../../../engine/errors";
import { editResultSchema } from "../../../engine/file-edit";
import type { Step } from "../../../engine/step";
import { readEditedFile, replaceContent } from "../../../journal/edited-file";
import { readInterruptedWriteContent, type EditedFile } from "../../../journal/in-place";
import { readOriginal, saveOriginal } from "../../../journal/originals";
import { isRollback } from "../../driver";
import { readZooKeeperSettings } from "../config";
import { computeEditedConfig, mustSaveAsOriginal, type ConfigEdit } from "../edited-config";
import type { MetaFacts, PegasusMove } from "../facts";
import { hasSameServers } from "../hosts-list";
import { toRepointing } from "../repointing";
import type { Context } from "./context";
import { definePegasusStep } from "./define";

/** `recovery` says which of a recovery's two edits this is, and is absent for any other edit. */
const params = z.object({ recovery: z.enum(["begins", "ends"]).optional() });
type EditContext = Context<typeof params>;

/** The only edit of a repointing without a recovery. */
export function editConfigStep(pegasus: PegasusMove, { name }: MetaFacts): Step {
  const id = `edit ${name}:${pegasus.consumer.configPath}`;
  return editConfig.step(pegasus, { id, host: name, params: {} });
}

export function beginRecoveryEditStep(pegasus: PegasusMove, { name }: MetaFacts): Step {
  const id = `edit ${name}:${pegasus.consumer.configPath}`;
  return editConfig.step(pegasus, { id, host: name, params: { recovery: "begins" } });
}

export function endRecoveryEditStep(pegasus: PegasusMove, { name }: MetaFacts): Step {
  const id = `end recovery in ${name}:${pegasus.consumer.configPath}`;
  return editConfig.step(pegasus, { id, host: name, params: { recovery: "ends" } });
}

export const editConfig = definePegasusStep({
  kind: "pg.edit",
  role: "edit",
  params,
  result: editResultSchema,
  describe({ consumer: { configPath }, to, params: { recovery } }) {
    if (recovery === "begins")
      return describeUndoableEdit(`${configPath}: hosts_list and recover_from_replica_server = true`);
    if (recovery === "ends") return describeEndOfRecovery(configPath, { isRollback: isRollback({ to }) });
    if (isRollback({ to })) return { action: `restore ${configPath}: hosts_list` };
    return describeUndoableEdit(`${configPath}: hosts_list`);
  },
  async observe(context) {
    const edit = toConfigEdit(context);
    const current = await readConfig(edit.file);
    const edited = await computeEditedConfig(edit, current);
    const done = edited.equals(current) && !(await readInterruptedWriteContent(edit.file));
    return {
      done,
      where: formatLocation(edit.file),
      found: done ? "as wanted" : `hosts_list ${readZooKeeperSettings(current).hostsList}`,
    };
  },
  async apply(context) {
    const edit = toConfigEdit(context);
    const { file } = edit;
    const current = await readConfig(file);
    const edited = await computeEditedConfig(edit, current);
    if (await mustSaveAsOriginal(edit, current)) await saveOriginal(file);
    await replaceContent(file, edited);
    const change = { before: current.toString("utf8"), after: edited.toString("utf8") };
    const diff = formatUnifiedDiff(file.path, change, findLineSecrets);
    return { diffs: [{ where: formatLocation(file), diff }] };
  },
  async undo(context) {
    const edit = toConfigEdit(context);
    const current = await readConfig(edit.file);
    const { hostsList } = readZooKeeperSettings(current);
    const namesDestination = hasSameServers(hostsList, edit.repointing.destinationServers);
    // The original is saved before the first edit. If there is none, and the file does not name the destination either,
    // this step has not changed the file.
    if (!namesDestination && !(await readOriginal(edit.file))) return;
    await replaceContent(edit.file, await computeEditedConfig(reverseEdit(edit), current));
  },
  canSkipUndo: async ({ step }, failure) => isRemovedHostError(failure, step.host),
});

function describeUndoableEdit(brief: string) {
  return { action: `edit ${brief}`, brief, undo: "restore hosts_list" };
}

function describeEndOfRecovery(configPath: string, move: { readonly isRollback: boolean }) {
  const firstEdit = move.isRollback ? "hosts_list as it was" : "hosts_list";
  return {
    action: `edit ${configPath}: recover_from_replica_server = false`,
    // The preview's summary shows only the last edit of a file, so this text covers both edits.
    brief: `${configPath}: ${firstEdit}, and recover_from_replica_server during the recovery`,
  };
}

function toConfigEdit(context: EditContext): ConfigEdit {
  const { host, runtime, consumer } = context;
  return {
    file: { host, migration: runtime.migration, path: consumer.configPath },
    repointing: toRepointing(context),
    recoveryFlag: chooseRecoveryFlag(context),
  };
}

function chooseRecoveryFlag({ consumer, params: { recovery } }: EditContext): ConfigEdit["recoveryFlag"] {
  if (recovery === "begins") return "on";
  if (recovery === "ends") return "off";
  // Even `method: recover` rebuilds nothing if it returns to metadata that is still valid, for example after a failed
  // recovery. That recovery may have left the flag on.
  return consumer.method === "recover" ? "off" : "keep";
}

/** Returns the same edit in the opposite direction. */
function reverseEdit({ file, repointing, recoveryFlag }: ConfigEdit): ConfigEdit {
  return {
    file,
    repointing: {
      path: repointing.path,
      destinationServers: repointing.originServers,
      originServers: repointing.destinationServers,
      isRollback: !repointing.isRollback,
    },
    // Whether the edit has switched the flag on or off, the undo leaves it off.
    recoveryFlag: recoveryFlag === "keep" ? "keep" : "off",
  };
}

function readConfig(file: EditedFile): Promise<Buffer> {
  return readEditedFile(file, "the meta server's config.ini");
}

function formatLocation({ host, path }: EditedFile): string {
  return `${host.name}:${path}`;
}
