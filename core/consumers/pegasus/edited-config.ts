/**
 * Computes the edit of config.ini, and decides when the current file must be saved as the original. The edit changes
 * only two values. A rollback restores the original byte for byte or, if the user has edited the file since, restores
 * only those two values.
 */
import { isDeepStrictEqual } from "node:util";
import { EditError } from "../../editors/errors";
import { Refusal } from "../../engine/errors";
import { isToBeKept, readOriginal } from "../../journal/originals";
import type { Host } from "../../host/contract";
import { hostsListFor, readSettings, writeSettings, type ZooKeeperSettings } from "./config";
import type { JoinedEnsemble } from "./joined-ensemble";
import { readUsersConfig, sidesInList } from "./users-config";

export interface ConfigEdit extends JoinedEnsemble {
  readonly host: Host;
  readonly migration: string;
  /** Value of `recover_from_replica_server`; absent if it does not change. */
  readonly recover?: string;
}

export async function editedConfig(edit: ConfigEdit, current: Buffer): Promise<Buffer> {
  const { recover } = edit;
  const hostsList = hostsListFor(edit.servers, readSettings(current).hostsList);
  const users = edit.restore ? await readUsersConfig(edit.host, edit.migration, edit) : undefined;
  if (!users) return write(edit, current, { hostsList, recover });
  const theirs = readSettings(users);
  if (recover === "true") return write(edit, current, { hostsList: theirs.hostsList, recover });
  const onlyOursChanged = isDeepStrictEqual(write(edit, users, readSettings(current)), current);
  return onlyOursChanged
    ? users
    : write(edit, current, { hostsList: theirs.hostsList, recover: theirs.recover ?? recover });
}

/** Whether the current file must be saved as the original before it is edited. */
export async function isOriginal(edit: ConfigEdit, current: Buffer): Promise<boolean> {
  // A rollback may be the first to edit a file, in order to enable the recovery.
  if (edit.restore) return (await readUsersConfig(edit.host, edit.migration, edit))?.equals(current) === true;
  if (!(await isToBeKept(edit, await sidesInList(edit.host, readSettings(current).hostsList, edit))))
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
  const { hostsList } = readSettings(original);
  return write(edit, original, { hostsList, recover: readSettings(current).recover }).equals(current);
}

function write({ host, path }: ConfigEdit, config: Buffer, settings: ZooKeeperSettings): Buffer {
  try {
    return writeSettings(config, settings);
  } catch (error) {
    if (!(error instanceof EditError)) throw error;
    throw new Refusal([{ where: `${host.name}:${path}`, ...error.problem }]);
  }
}
