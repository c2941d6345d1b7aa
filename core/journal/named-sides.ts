/** Finds out which of a move's two ensembles the servers in a consumer's configuration file belong to. */
import { resolveServers } from "../host/addresses";
import type { Host } from "../host/contract";

/** A list of servers may name both ensembles, or neither. */
export interface NamedSides {
  /** Whether it has a server of `to`, the move's destination. */
  readonly isTo: boolean;
  /** Whether it has a server of `from`, the ensemble that the move leaves. */
  readonly isFrom: boolean;
}

/**
 * The file may name a server differently than the arguments do. So all servers are resolved on the consumer's host, and two servers
 * are the same if they share an _alias_: a name or an IP address, with the port.
 */
export async function findSidesInServerList(
  host: Host,
  listed: readonly string[],
  { to, from }: { readonly to: readonly string[]; readonly from: readonly string[] },
): Promise<NamedSides> {
  const aliases = await resolveServers(host, [...listed, ...to, ...from]);
  const listAliases = (servers: readonly string[]) => servers.flatMap((server) => aliases.get(server) ?? []);
  const listedAliases = new Set(listAliases(listed));
  const isSideListed = (side: readonly string[]) =>
    listAliases(side).some((alias) => listedAliases.has(alias));
  return { isTo: isSideListed(to), isFrom: isSideListed(from) };
}
