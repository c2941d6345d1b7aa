/** Finds what clients have written on an ensemble, from the logs of its servers. */
import { formatSome } from "../../../engine/errors";
import { ifReachable } from "../../../engine/errors";
import type { Host } from "../../../host/contract";

/**
 * Every acknowledged write is in the logs of a quorum. So there is none if no server has one, and those that cannot tell
 * are too few for a quorum.
 * @param hosts those of its servers that may have run
 * @param quorum how many servers acknowledge a write
 * @param read calls `changesAfter` for one server
 * @returns undefined if none was found, but there may be some
 */
export async function changesInEnsemble(
  { hosts, quorum }: { readonly hosts: readonly Host[]; readonly quorum: number },
  read: (host: Host) => Promise<readonly string[] | undefined>,
): Promise<readonly string[] | undefined> {
  const each = await Promise.all(hosts.map((host) => ifReachable(read(host))));
  const changes = [...new Set(each.flatMap((one) => one ?? []))];
  return changes.length > 0 || each.filter((one) => !one).length < quorum ? changes : undefined;
}

const SHOWN = 5;

/** `create /app, setData /clickhouse and 3 more` */
export function formatChanges(changes: readonly string[]): string {
  return formatSome(changes, SHOWN);
}
