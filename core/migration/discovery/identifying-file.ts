/**
 * Marks the target's machines with an *identifying file*, which the source's machines do not have.
 *
 * Suppose that an operator gives an old host's IP address to a new host, and that both have the same SSH host key. The
 * logins to both hosts then arrive at one machine, and only this file tells whose machine it is
 * (`moved-ip-addresses.ts`).
 *
 * - A managed target needs no extra file. Its installation has saved its discovered values under the ensemble's id, and
 *   that file serves the purpose.
 * - Nothing is installed on an existing target. So the move saves an empty set of values there, under the id
 *   `target-of-MIGRATION_ID`.
 */
import type { Connections } from "../../host/contract";
import { getDiscoveredPath, removeDiscovered, writeDiscovered } from "../../journal/discovered";
import { getEnsembleId } from "../../zookeeper/config/args";
import { isManaged } from "../../zookeeper/config/target";
import type { WrittenMigration } from "../inputs/args";
import { getMigrationId } from "../inputs/migration-id";
import { selectHosts } from "./ensemble-hosts";

export function getIdentifyingFilePath(written: WrittenMigration): string {
  const id = isManaged(written.target) ? getEnsembleId(written.target) : getEmptyFileId(written);
  return getDiscoveredPath(id);
}

/** Writes the empty identifying file on each host of an existing target. */
export function writeIdentifyingFiles(runtime: Connections, args: WrittenMigration): Promise<void> {
  return writeDiscovered(selectHosts(runtime, args.target.hosts), getEmptyFileId(args), {});
}

export function deleteIdentifyingFiles(runtime: Connections, args: WrittenMigration): Promise<void> {
  return removeDiscovered(selectHosts(runtime, args.target.hosts), getEmptyFileId(args));
}

/**
 * A migration's id normally includes `predecessors`, the number of earlier migrations between the same hosts. That
 * number is known when the file is written, but not in the user's arguments with which the file is looked for. So this
 * id leaves it out.
 */
function getEmptyFileId({ source, target }: WrittenMigration): string {
  return `target-of-${getMigrationId({ source, target: { ...target, predecessors: undefined } })}`;
}
