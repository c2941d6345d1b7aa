/** Finds a meta's config.ini as the user had it on the source. It may use host names, or name only some servers. */
import { readOriginal, type NamedSides, sidesNamed } from "../../journal/originals";
import type { Host } from "../../host/contract";
import { isRecoveryEnabled, readSettings } from "./config";

/**
 * This is the original that was kept before the first edit. If there is none, either the file was never edited, or the
 * meta was added after the move and its file names the target. So the present file counts only if its servers are the
 * source's.
 * @param options `servers` and `left`: the servers that the rollback joins and leaves
 */
export async function readUsersConfig(
  host: Host,
  migration: string,
  options: { readonly path: string; readonly servers: string; readonly left: string },
): Promise<Buffer | undefined> {
  const { path } = options;
  const original = await readOriginal({ host, migration, path });
  if (original) return original;
  const file = await host.readFile(path);
  if (!file) return undefined;
  const settings = readSettings(file);
  // Only our own edits turn the recovery on, so this is not the user's file.
  if (isRecoveryEnabled(settings)) return undefined;
  const named = await sidesInList(host, settings.hostsList, options);
  return named.isTo && !named.isFrom ? file : undefined;
}

/** Which ensembles a `hosts_list` names, with names resolved on the meta's host. */
export function sidesInList(
  host: Host,
  hostsList: string,
  { servers, left }: { readonly servers: string; readonly left: string },
): Promise<NamedSides> {
  return sidesNamed(host, serversIn(hostsList), { to: serversIn(servers), from: serversIn(left) });
}

/** The servers in a `hosts_list`, without its chroot. */
export function serversIn(hostsList: string): readonly string[] {
  return hostsList
    .replace(/\/.*$/, "")
    .split(",")
    .map((server) => server.trim())
    .filter((server) => server !== "");
}
