/** Resolves the names of SSH connections on the machine that runs Pulumi. */
import { lookup } from "node:dns/promises";
import type { Connection } from "./contract";

/** Whether this machine resolves the connection's name, and not a jump host or a ProxyCommand. */
export function isDirectConnection({ proxy, systemSsh }: Connection): boolean {
  return !proxy && !systemSsh?.().isRequired;
}

/** Resolves a name on the machine that runs Pulumi. A name that cannot be resolved has no addresses. */
export async function lookUpLocally(name: string): Promise<string[]> {
  const records = await lookup(name, { all: true }).catch(() => []);
  return records.map(({ address }) => address);
}
