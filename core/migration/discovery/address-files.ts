/**
 * Writes and removes the extra files that let the old and the new machines be told apart, after an operator has given the
 * old hosts' DNS names or IP addresses to the new hosts. Which file is missing depends on the kind of target:
 * - A managed target has a resource of its own, which must know where each DNS name led before the move. It gets a copy
 *   of that record (`recorded-addresses.ts`). Its machines can be recognized by the files of their installation.
 * - An existing target has no such resource, and none of our files. Its machines get a marker file, which the source's
 *   machines lack (`identifying-file.ts`).
 */
import type { Connections } from "../../host/contract";
import { isManaged } from "../../zookeeper/config/target";
import type { MigrationArgs } from "../inputs/args";
import { deleteIdentifyingFiles, writeIdentifyingFiles } from "./identifying-file";
import { deleteRecordCopy, saveRecordCopy } from "./recorded-addresses";

export function saveAddressFiles(runtime: Connections, args: MigrationArgs): Promise<void> {
  const { source, target } = args;
  if (isManaged(target)) return saveRecordCopy(runtime, source, target);
  return writeIdentifyingFiles(runtime, args);
}

/** Called when the migration is finalized or destroyed. */
export function deleteAddressFiles(runtime: Connections, args: MigrationArgs): Promise<void> {
  const { source, target } = args;
  if (isManaged(target)) return deleteRecordCopy(runtime, source, target);
  return deleteIdentifyingFiles(runtime, args);
}
