/**
 * Decides whether a host that has lost its forwarding, for example through a reboot or a reinstallation, may get it
 * back.
 *
 * The destination sees forwarded clients only under the forwarding host's address, so only that host's firewall can
 * keep unwanted clients out. Restoring the forwarding is unsafe in two cases:
 * 1. The forwarding marks its packets, and a firewall rule reacts to that mark. For example,
 *    `-m mark ! --mark 0 -j ACCEPT` would let every forwarded connection skip the host's allow-list.
 * 2. The host was reinstalled, and has lost its allow-list.
 */
import { askEach, selectConfirmed, type Answer } from "../../../engine/ask";
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, UP } from "../../../engine/remedy";
import type { Host } from "../../../host/contract";
import { isPortFiltered } from "../../../host/firewall/port-filter";
import { checkUnlessDown, requireAnyAnswer } from "../../../host/reachable";
import { formatServers, type EnsemblePair, type Server } from "../../../zookeeper/server/ensemble";
import { readForwardedClients, readForwardingState } from "../../../zookeeper/server/forwarding-rules";
import { chooseHostMark } from "../../../zookeeper/steps/forwarding/try-forwarding";
import { checkPython } from "../hosts/check-python";

/**
 * Returns the reasons not to restore a host's forwarding, which would admit clients that were kept out. They fail no
 * operation: the host is left as it is, and the verification reports them.
 */
export function checkForwardingRepair(move: EnsemblePair, server: Server): Promise<Problem[]> {
  return checkUnlessDown(server.host, "its forwarding", findRepairObstacles(move, server));
}

async function findRepairObstacles(move: EnsemblePair, server: Server): Promise<Problem[]> {
  const state = await readForwardingState(server.endpoint);
  switch (state) {
    // The host still forwards. Its repair only updates the destination or the limits, which admits nobody new. The
    // exception is the NAT of an early release, which the repair replaces by a proxy.
    case "kept":
      return (await readForwardedClients(server.endpoint)).usesNat ? checkProxyCanRunSafely(server) : [];
    // Some part of the forwarding is still there, so the host was not reinstalled.
    case "unkept":
    case "left":
      return checkProxyCanRunSafely(server);
    // No trace of the forwarding is left, not even its files, so the host was probably reinstalled.
    case "none": {
      const problems = await checkProxyCanRunSafely(server);
      return problems.length > 0 ? problems : checkAllowListKept(move, server);
    }
  }
}

/** The proxy needs Python, and a packet mark to which no firewall rule reacts (case 1). */
async function checkProxyCanRunSafely(server: Server): Promise<Problem[]> {
  // `chooseHostMark` only reads the rules. It returns a `sensitiveRule` if it finds no harmless mark.
  const [pythonProblems, { sensitiveRule }] = await Promise.all([
    checkPython([server]),
    chooseHostMark(server),
  ]);
  if (pythonProblems.length > 0) return pythonProblems;
  if (sensitiveRule === undefined) return [];
  return [
    unsafeRepairProblem(
      server.name,
      `its firewall tells marked packets from others in the rule \`${sensitiveRule}\`, and forwarded connections are marked`,
      "Limit that rule to the bits that it needs, with a mask",
    ),
  ];
}

/**
 * Case 2. Nothing records a host's earlier rules, so it is refused if it admits anyone while its peers limit their
 * clients.
 */
async function checkAllowListKept({ from, to }: EnsemblePair, server: Server): Promise<Problem[]> {
  if (await isPortFiltered(server.host, from.clientPort)) return [];
  // After a rollback, the new hosts forward, and must also keep out whoever the old hosts keep out.
  const comparedServers = to.side === "source" ? [...from.servers, ...to.servers] : from.servers;
  const filtered = await selectFiltered(comparedServers);
  if (filtered.length === 0) return [];
  return [
    unsafeRepairProblem(
      server.name,
      `its firewall admits anyone to port ${from.clientPort}, whereas that of ${formatServers({ servers: filtered })} seems to limit the clients`,
      "Add the same rules on this host",
    ),
  ];
}

/**
 * Selects the servers whose firewalls limit the clients. Leaves out hosts that are down.
 * @throws Refusal if a host is up, but its rules cannot be listed
 */
async function selectFiltered(servers: readonly Server[]): Promise<Server[]> {
  const answers = await askEach(servers, ({ host, ensemble }) => isPortFiltered(host, ensemble.clientPort));
  for (const [{ host }, answer] of answers) await requireAnswerUnlessDown(host, answer);
  return selectConfirmed(answers, (isFiltered) => isFiltered);
}

function requireAnswerUnlessDown(host: Host, answer: Answer<boolean>): Promise<void> {
  return requireAnyAnswer([[host, answer]], "its firewall rules");
}

const unsafeRepairProblem = defineProblem(
  "forwarding-repair-unsafe",
  (where: string, reason: string, remedy: string) => ({
    where,
    message: `the forwarding of its client port is not restored, because it could admit clients that were kept out: ${reason}.`,
    ...advise`${remedy}, and run ${UP}.`,
  }),
);
