/** Saves a dump of the znodes that are about to be overwritten, next to the journal. */
import { folderOf, makeFolder } from "../../../journal/folder";
import type { Host, Written } from "../../../host/contract";
import type { RuntimeContext } from "../definition/runtime";
import { exists } from "../../../host/exists";

export interface KeptDump extends Written {
  readonly path: string;
}

/**
 * Writes a dump without overwriting an earlier dump. A run that starts over, or was killed while clearing a root, dumps
 * its own leftovers, so only the first dump holds the original data. An interrupted dump never gets its final name.
 * @param file the host, and the file's name without its extension
 */
export async function keepDump(
  runtime: RuntimeContext,
  { host, name }: { readonly host: Host; readonly name: string },
  dump: AsyncIterable<Buffer>,
): Promise<KeptDump> {
  await makeFolder(host, runtime.migration);
  for (let number = 1; ; number++) {
    const path = dumpPath(runtime, number === 1 ? name : `${name}-${number}`);
    if (await exists(host, path)) continue;
    return { path, ...(await host.writeStream(path, dump, { mode: "0600" })) };
  }
}

export function isKept(runtime: RuntimeContext, host: Host, name: string): Promise<boolean> {
  return exists(host, dumpPath(runtime, name));
}

function dumpPath(runtime: RuntimeContext, name: string): string {
  return `${folderOf(runtime.migration)}/${name}.dump.gz`;
}
