/**
 * Rules out forwarding from a server whose systemd unit filters addresses. That filter belongs to the unit's cgroup, so it
 * would not apply to the proxy, which would then admit the clients that it keeps out.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { getKnownValue } from "../../../engine/fact";
import { readUnitAddressFilter } from "../../../host/unit-address-filter";
import type { EnsembleFacts } from "../../../zookeeper/observation/observe";
import type { Ensemble } from "../../../zookeeper/server/ensemble";

export async function checkUnitsDoNotFilter(from: Ensemble, { servers }: EnsembleFacts): Promise<Problem[]> {
  const checks = servers.map(async ({ server: { name }, seen }) => {
    const supervisor = getKnownValue(seen?.supervisor);
    if (supervisor?.kind !== "systemd") return [];
    const filter = await readUnitAddressFilter(from.server(name).host, supervisor.unit);
    return filter ? [unitFiltersProblem(name, filter.unit)] : [];
  });
  return (await Promise.all(checks)).flat();
}

const unitFiltersProblem = defineProblem("forwarding-past-unit-filter", (where: string, unit: string) => ({
  where,
  message: `IPAddressDeny in ${unit} would not apply to forwarded clients, so addresses that it blocks could reach ZooKeeper.`,
  fix: "Block those addresses in the host's firewall instead, and remove IPAddressDeny from the unit. Or set forwardClientPort: false, and declare every client under consumers.",
}));
