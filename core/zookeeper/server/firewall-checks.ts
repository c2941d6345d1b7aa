/** Checks before a live move whether the destination's hosts can keep their client ports closed (`port-rule.ts`). */
import type { ComparedWarning } from "../../engine/compared-warning";
import { requestEach } from "../../engine/concurrently";
import type { Problem } from "../../engine/errors";
import { canSurviveReloadScript, probeRules } from "../../host/firewall";
import { checkUnlessDown } from "../../host/reachable";
import { formatServers, type Ensemble, type Server } from "./ensemble";
import { buildPortRule, noFirewallProblem, toPortRuleset } from "./port-rule";

/** Refuses hosts whose firewall tool is missing or does not work. */
export async function checkFirewalls(servers: readonly Server[]): Promise<Problem[]> {
  const checks = servers.map((server) => checkUnlessDown(server.host, "its firewall", checkFirewall(server)));
  return (await Promise.all(checks)).flat();
}

async function checkFirewall(server: Server): Promise<Problem[]> {
  // The rules are only tested and never applied. Port 0 stands in for the real one.
  const failure = await probeRules(server.host, toPortRuleset({ ...buildPortRule(server), port: 0 }));
  return failure === undefined ? [] : [noFirewallProblem(server.name, failure.replaceAll("\n", " "))];
}

/**
 * Warns of the servers that a reload of the firewall would open to clients. A reload removes our rule, but normally IPsec
 * policies (`ip xfrm`) go on blocking the port. They do not protect a container, and a host may lack them.
 */
export async function collectReloadWarnings({ servers, inContainers }: Ensemble): Promise<ComparedWarning[]> {
  const reloadSupport = await requestEach(servers, ({ host }) => host.query(canSurviveReloadScript, {}));
  const exposed = reloadSupport
    .filter(([, survivesReload]) => inContainers || !survivesReload)
    .map(([server]) => server);
  if (exposed.length === 0) return [];
  const reason = inContainers ? "run in containers" : "lack ip xfrm";
  return [
    `do not reload the firewall of ${formatServers({ servers: exposed })} while they replicate: they ${reason}, so that would open them to clients`,
  ];
}
