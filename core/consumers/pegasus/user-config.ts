/**
 * Finds the config.ini with which a Pegasus meta server used the source ensemble before the migration. A rollback
 * restores `hosts_list` from that file, because the user may have written host names there, or only some of the
 * servers.
 */
import { lookUpServers } from "../../host/addresses";
import type { EditedFile } from "../../journal/in-place";
import { findSidesInServerList } from "../../journal/named-sides";
import { readOriginal } from "../../journal/originals";
import { readZooKeeperSettings } from "./config";
import { parseHostsList } from "./hosts-list";

/** The connect strings of the two ensembles. */
interface Ensembles {
  readonly sourceServers: string;
  readonly targetServers: string;
}

/**
 * Returns the original that was saved before the first edit or, if there is none, the current file.
 *
 * Returns undefined unless that file names the source and only the source. It may fail to do so for two reasons:
 * - The DNS records of the names in the original were changed or deleted after the migration.
 * - The meta server was added after the migration, so its file has always named the target.
 */
export async function findConfigNamingSource(
  file: EditedFile,
  { sourceServers, targetServers }: Ensembles,
): Promise<Buffer | undefined> {
  const { host, path } = file;
  const config = (await readOriginal(file)) ?? (await host.readFile(path));
  if (!config) return undefined;

  // `findSidesInServerList` would resolve the names to the addresses that were recorded for them earlier. A restarted
  // meta server dials their current addresses, so those are looked up first.
  const listedServers = parseHostsList(readZooKeeperSettings(config).hostsList);
  const currentAddresses = await lookUpServers(host, listedServers);
  const { isTo: namesSource, isFrom: namesTarget } = await findSidesInServerList(host, currentAddresses, {
    to: parseHostsList(sourceServers),
    from: parseHostsList(targetServers),
  });
  return namesSource && !namesTarget ? config : undefined;
}
