/**
 * A member whose host was down when it was removed from a managed ensemble may come back, and its server may then follow the leader
 * again. This file reports such former members, for `status`. Changes nothing.
 */
import { findReachable } from "../../host/reachable";
import { checkFormerMembersStopped } from "../../migration/preflight/members/former-members";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { toFinding, type Finding } from "../../zookeeper/observation/verify-serving";
import { formatServers, type Ensemble } from "../../zookeeper/server/ensemble";

/** Returns a finding for each former member whose server runs, or one finding which says that nothing could be checked. */
export async function describeFormerMembers(ensemble: Ensemble, args: EnsembleArgs): Promise<Finding[]> {
  const [problems, hostsWithLogin] = await Promise.all([
    checkFormerMembersStopped(ensemble, args),
    findReachable(ensemble.servers.map(({ host }) => host)),
  ]);
  // The check has to run commands on the hosts. sshd may be unable to run any, and still forward our connections to the servers.
  // The ensemble then looks healthy, and no other finding would show that the hosts went unchecked.
  const isUncheckedButAnswering = hostsWithLogin.size === 0 && (await doesAnyServerAnswer(ensemble));
  if (isUncheckedButAnswering) return [describeUncheckedHosts(ensemble)];
  return problems.map((problem) => toFinding("critical", problem));
}

async function doesAnyServerAnswer(ensemble: Ensemble): Promise<boolean> {
  const statuses = await ensemble.status({ quick: true });
  return statuses.some(({ answer }) => answer);
}

function describeUncheckedHosts(ensemble: Ensemble): Finding {
  const text = `${formatServers(ensemble)}: no login runs a command, so no file on these hosts was checked`;
  return { level: "unknown", text };
}
