/**
 * Rules out forwarding from a server whose systemd unit filters addresses. That filter belongs to the unit's cgroup, so it
 * would not apply to the proxy, which would then admit the clients that it keeps out.
 *
 * @see IPAddressDeny in systemd.resource-control(5)
 */
import { defineProblem, type Problem } from "../../engine/errors";
import { getKnownValue } from "../../engine/fact";
import type { EnsembleFacts } from "../../zookeeper/observation/observe";
import type { Ensemble } from "../../zookeeper/server/ensemble";

export async function checkUnitsDoNotFilter(
  source: Ensemble,
  { servers }: EnsembleFacts,
): Promise<Problem[]> {
  const checks = servers.map(async ({ server: { name }, seen }) => {
    const supervisor = getKnownValue(seen?.supervisor);
    if (supervisor?.kind !== "systemd") return [];
    // Before systemd 235 the property does not exist, and nothing is printed.
    const argv = ["systemctl", "show", "--property=IPAddressDeny", "--", supervisor.unit];
    const { stdout } = await source.server(name).host.run(argv);
    return /^IPAddressDeny=\S/m.test(stdout) ? [unitFiltersProblem(name, supervisor.unit)] : [];
  });
  return (await Promise.all(checks)).flat();
}

const unitFiltersProblem = defineProblem("forwarding-past-unit-filter", (where: string, unit: string) => ({
  where,
  found: `IPAddressDeny in ${unit}, which would not apply to forwarded clients`,
  expected: "for forwardClientPort, an allow-list in the host's firewall",
  fix: "Move that list into the firewall and remove IPAddressDeny, or repoint every client as a consumer.",
}));
