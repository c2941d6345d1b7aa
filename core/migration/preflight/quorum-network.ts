/** Warns if the new quorum would leave the old quorum's network, which is often the private one. */
import { ifObservable } from "../../engine/errors";
import { findAddressesNear, readInterfaces, resolveNames } from "../../host/addresses";
import { parseMembers } from "../../zookeeper/config/members";
import { getConfigEntries, type EnsembleFacts } from "../../zookeeper/observation/observe";
import type { MigrationFacts } from "./facts";

/** The names and addresses in the `server.N` lines of the running servers. */
export function listQuorumHosts({ servers }: EnsembleFacts): string[] {
  const members = servers.flatMap(({ seen }) => parseMembers(getConfigEntries(seen)));
  return [...new Set(members.flatMap(({ hosts }) => hosts))];
}

export async function warnOfOtherNetwork({ ensemble, target }: MigrationFacts): Promise<string[]> {
  const quorumHosts = listQuorumHosts(ensemble);
  const findings = target.servers.map(async ({ host, name, address }) => {
    const observed = await ifObservable(
      Promise.all([readInterfaces(host), resolveNames(host, [address, ...quorumHosts])]),
    );
    // Other checks report a host that cannot be inspected.
    if (!observed) return [];
    const [interfaces, resolved] = observed;
    const quorum = quorumHosts.flatMap((quorumHost) => resolved.get(quorumHost) ?? []);
    const near = findAddressesNear(interfaces, quorum);
    return near[0] && !near.some((own) => resolved.get(address)?.includes(own))
      ? [`${name} uses ${address} instead of ${near[0]}`]
      : [];
  });
  const found = (await Promise.all(findings)).flat();
  if (found.length === 0) return [];
  return [
    `the new hosts have addresses in the old quorum's network, but ${found.join(", ")}. ` +
      "To keep servers and clients on that network, set target.hosts.NAME.address before the installation",
  ];
}
