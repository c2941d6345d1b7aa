/** Keeps a dump of what is about to be overwritten, beside the journal. */
import { folderOf, makeFolder } from "../../../journal/folder";
import type { Host, Written } from "../../../host/contract";
import type { RuntimeContext } from "../definition/runtime";
import { exists } from "../../../host/exists";

export interface KeptDump extends Written {
  readonly path: string;
}

/**
 * Never overwrites an earlier dump. A run that starts over, or was killed while it cleared a root, finds its own
 * leftovers there. Only its first dump has what was there before. A dump that was cut off never got its final name.
 * @param file where to keep it; `name` is the file's name without its ending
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

/** Whether a dump of that name was kept. */
export function isKept(runtime: RuntimeContext, host: Host, name: string): Promise<boolean> {
  return exists(host, dumpPath(runtime, name));
}

function dumpPath(runtime: RuntimeContext, name: string): string {
  return `${folderOf(runtime.migration)}/${name}.dump.gz`;
}
