/**
 * Computes the edit of config.ini, and decides when the current file must be saved as the original. The edit changes
 * only two values. A rollback restores the original byte for byte or, if the user has edited the file since, restores
 * only those two values.
 */
import { isDeepStrictEqual } from "node:util";
import { EditError } from "../../editors/errors";
import { Refusal } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { readOriginal, shouldSaveOriginal } from "../../journal/originals";
import {
  applyZooKeeperSettings,
  readZooKeeperSettings,
  replaceHostsListServers,
  type ZooKeeperSettings,
} from "./config";
import type { DestinationEnsemble } from "./destination-ensemble";
import { classifyHostsList, readOriginalUserConfig } from "./user-config";

export interface ConfigEdit extends DestinationEnsemble {
  readonly host: Host;
  readonly migration: string;
  /** Value of `recover_from_replica_server`; absent if it does not change. */
  readonly recover?: string;
}

export async function computeEditedConfig(edit: ConfigEdit, current: Buffer): Promise<Buffer> {
  const { recover } = edit;
  const hostsList = replaceHostsListServers(edit.servers, readZooKeeperSettings(current).hostsList);
  const userConfig = edit.restore ? await readOriginalUserConfig(edit.host, edit.migration, edit) : undefined;
  if (!userConfig) return writeSettingsOrRefuse(edit, current, { hostsList, recover });
  const userSettings = readZooKeeperSettings(userConfig);
  if (recover === "true")
    return writeSettingsOrRefuse(edit, current, { hostsList: userSettings.hostsList, recover });
  const onlyOursChanged = isDeepStrictEqual(
    writeSettingsOrRefuse(edit, userConfig, readZooKeeperSettings(current)),
    current,
  );
  return onlyOursChanged
    ? userConfig
    : writeSettingsOrRefuse(edit, current, {
        hostsList: userSettings.hostsList,
        recover: userSettings.recover ?? recover,
      });
}

/** Whether the current file must be saved as the original before it is edited. */
export async function mustSaveAsOriginal(edit: ConfigEdit, current: Buffer): Promise<boolean> {
  // In a rollback, save the file only if it is still the user's own. That happens if enabling the recovery is its first
  // edit.
  if (edit.restore)
    return (await readOriginalUserConfig(edit.host, edit.migration, edit))?.equals(current) === true;
  if (
    !(await shouldSaveOriginal(
      edit,
      await classifyHostsList(edit.host, readZooKeeperSettings(current).hostsList, edit),
    ))
  )
    return false;
  return !(await isHalfRestored(edit, current));
}

/**
 * Detects a rollback that was interrupted during a recovery: the file equals the original, except that the recovery
 * flag is still on.
 */
async function isHalfRestored(edit: ConfigEdit, current: Buffer): Promise<boolean> {
  const original = await readOriginal(edit);
  if (!original) return false;
  const { hostsList } = readZooKeeperSettings(original);
  return writeSettingsOrRefuse(edit, original, {
    hostsList,
    recover: readZooKeeperSettings(current).recover,
  }).equals(current);
}

function writeSettingsOrRefuse(
  { host, path }: ConfigEdit,
  config: Buffer,
  settings: ZooKeeperSettings,
): Buffer {
  try {
    return applyZooKeeperSettings(config, settings);
  } catch (error) {
    if (!(error instanceof EditError)) throw error;
    throw new Refusal([{ where: `${host.name}:${path}`, ...error.problem }]);
  }
}
