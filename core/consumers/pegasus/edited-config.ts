/**
 * Computes how `steps/edit-config.ts` changes the config.ini of a Pegasus meta server, and decides when the current
 * file must first be saved. The saved copy is called the *original*.
 *
 * An edit changes at most two values: `hosts_list`, which is the ZooKeeper connect string, and the *recovery flag*
 * `recover_from_replica_server`, which makes the server rebuild its metadata. A rollback takes only `hosts_list` from
 * the original, so the recovery flag can never come back with it.
 */
import { EditError } from "../../editors/errors";
import { Refusal } from "../../engine/errors";
import type { EditedFile } from "../../journal/in-place";
import { shouldSaveOriginal } from "../../journal/originals";
import {
  applyZooKeeperSettings,
  isRecoveryEnabled,
  readZooKeeperSettings,
  type ZooKeeperSettings,
} from "./config";
import { replaceHostsListServers } from "./hosts-list";
import { classifyHostsList, type Repointing } from "./repointing";
import { findConfigNamingSource } from "./user-config";

export interface ConfigEdit {
  readonly file: EditedFile;
  readonly repointing: Repointing;
  readonly recoveryFlag: "on" | "off" | "keep";
}

/** Returns the file as it is after the edit. @throws Refusal if the file cannot be edited */
export async function computeEditedConfig(edit: ConfigEdit, current: Buffer): Promise<Buffer> {
  const settings = readZooKeeperSettings(current);
  const hostsList = await chooseHostsList(edit, settings.hostsList);
  try {
    return applyZooKeeperSettings(current, { hostsList, recover: chooseFlagValue(edit, settings) });
  } catch (error) {
    if (!(error instanceof EditError)) throw error;
    throw new Refusal([{ where: `${edit.file.host.name}:${edit.file.path}`, ...error.problem }]);
  }
}

/** A rollback restores the list as the user wrote it, if that list still works. Otherwise the servers are replaced. */
async function chooseHostsList(edit: ConfigEdit, currentHostsList: string): Promise<string> {
  const { isRollback, destinationServers } = edit.repointing;
  if (isRollback) {
    const userConfig = await findUserConfig(edit);
    if (userConfig) return readZooKeeperSettings(userConfig).hostsList;
  }
  return replaceHostsListServers(destinationServers, currentHostsList);
}

/**
 * For a rollback: returns config.ini as the user wrote it. A migration saves the original before it edits a file, so a file
 * without an original is still the user's own.
 * @returns undefined if the `hosts_list` in the user's file does not lead to the source alone
 */
function findUserConfig({ file, repointing }: ConfigEdit): Promise<Buffer | undefined> {
  // A rollback leaves the target, and its destination is the source.
  const { originServers: targetServers, destinationServers: sourceServers } = repointing;
  return findConfigNamingSource(file, { sourceServers, targetServers });
}

/** @returns the text to write for the recovery flag, or undefined if its line stays as it is */
function chooseFlagValue({ recoveryFlag }: ConfigEdit, current: ZooKeeperSettings): string | undefined {
  const isOn = isRecoveryEnabled(current);
  if (recoveryFlag === "on" && !isOn) return "true";
  if (recoveryFlag === "off" && isOn) return "false";
  return undefined;
}

/** Whether the current file must be saved as the original before it is edited. */
export async function mustSaveAsOriginal(edit: ConfigEdit, current: Buffer): Promise<boolean> {
  const { file, repointing } = edit;
  const settings = readZooKeeperSettings(current);
  // A file with the recovery flag was left by an interrupted recovery. It must never count as the original, because
  // anybody who copied it back would crash every meta server.
  if (isRecoveryEnabled(settings)) return false;

  // A rollback normally finds a file that the migration has edited, which must not be saved. But if the migration
  // failed before it reached this host, the file is still the user's, and the rollback may be the first to change it.
  if (repointing.isRollback) return isStillUserConfig(edit, current);

  // A migration saves a file that names only the source, and never one that names only the target. A file that names
  // both ensembles, or neither, is saved unless there is an original already.
  const namedEnsembles = await classifyHostsList(file.host, settings.hostsList, repointing);
  return shouldSaveOriginal(file, namedEnsembles);
}

/** This is also true if an identical original exists already. Saving the same content again does no harm. */
async function isStillUserConfig(edit: ConfigEdit, current: Buffer): Promise<boolean> {
  const userConfig = await findUserConfig(edit);
  return userConfig !== undefined && userConfig.equals(current);
}
