/** Words the clients that still connect through a forwarding host (`forwarded-clients.ts`), for `status` and for refusals. */
import { groupBy } from "../../engine/group-by";
import { isLoopback } from "../../host/addresses";
import type { ForwardedClient } from "./forwarded-clients";

/**
 * Formats one line for each address, such as `192.0.2.7 through zk-old1, session 0x1000a3f20000001, last seen
 * 2026-01-31T01:10:22Z`. Several connections are counted instead: `192.0.2.7 through zk-old1 and zk-old2, 75 connections, …`.
 */
export function formatForwardedClients(
  clients: readonly ForwardedClient[],
): { readonly isCurrent: boolean; readonly text: string }[] {
  return groupBy(clients, identifyOrigin).map((group) => ({
    isCurrent: group.some(({ isCurrent }) => isCurrent),
    text: formatGroup(group),
  }));
}

/** A loopback address, or an unknown one, stands for another client on each forwarding host. */
function identifyOrigin({ address, through }: ForwardedClient): string {
  return address && !isLoopback(address) ? address : through;
}

function formatGroup(group: readonly [ForwardedClient, ...ForwardedClient[]]): string {
  const connected = group.filter(({ isConnected }) => isConnected);
  const hosts = new Set((connected.length > 0 ? connected : group).map(({ through }) => through));
  const parts = [`${group[0].address ?? "somebody"} through ${new Intl.ListFormat("en-GB").format(hosts)}`];

  const session = connected[0]?.session;
  if (connected.length > 1) parts.push(`${connected.length} connections`);
  else if (session) parts.push(`session ${session}`);

  // Times in ISO 8601 sort chronologically.
  const times = group.flatMap(({ lastSeen }) => lastSeen ?? []).sort();
  const latestTime = times.at(-1);
  if (latestTime) parts.push(`last seen ${latestTime}`);
  return parts.join(", ");
}
