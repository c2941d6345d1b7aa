/** Finds the user's original config.ini for the source, which may use host names or list only some of the servers. */
import type { Host } from "../../host/contract";
import { findSidesInServerList, readOriginal, type NamedSides } from "../../journal/originals";
import { readZooKeeperSettings } from "./config";

/**
 * Returns the original that was saved before the first edit. Without an original, either the file was never edited, or
 * the meta was added after the move and its file names the target. The current file is therefore returned only if it
 * names the source.
 * @param options the connect strings of the source (`servers`) and the target (`left`)
 */
export async function readUserConfig(
  host: Host,
  migration: string,
  options: { readonly path: string; readonly servers: string; readonly left: string },
): Promise<Buffer | undefined> {
  const { path } = options;
  const original = await readOriginal({ host, migration, path });
  if (original) return original;
  const file = await host.readFile(path);
  if (!file) return undefined;
  const named = await classifyHostsList(host, readZooKeeperSettings(file).hostsList, options);
  return named.isTo && !named.isFrom ? file : undefined;
}

/** Which ensembles a `hosts_list` names, with names resolved on the meta's host. */
export function classifyHostsList(
  host: Host,
  hostsList: string,
  { servers, left }: { readonly servers: string; readonly left: string },
): Promise<NamedSides> {
  return findSidesInServerList(host, parseHostsList(hostsList), {
    to: parseHostsList(servers),
    from: parseHostsList(left),
  });
}

/** The servers in a `hosts_list`, without its chroot. */
export function parseHostsList(hostsList: string): readonly string[] {
  return hostsList
    .replace(/\/.*$/, "")
    .split(",")
    .map((server) => server.trim())
    .filter((server) => server !== "");
}
