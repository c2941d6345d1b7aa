/**
 * Tests the forwarding on a spare port of each host, by connecting from another host. Forwarded packets traverse
 * firewall chains that other packets do not, and Docker and firewalld drop them in those chains.
 */
import { defineProblem, ifReachable, type Problem } from "../../../engine/errors";
import { openTemporaryListeners } from "../../../host/listen";
import { findFreePort } from "../../../host/sockets";
import { probePort } from "../../protocol/try-port";
import { formatServers, type Ensemble, type Server, type EnsemblePair } from "../../server/ensemble";
import { hasSystemdScript } from "../../../host/firewall/forwarding";
import { buildForwardingSpec, getForwardingDestination, listPortPairs } from "../../server/forwarding-pairs";
import { forwardTemporarily } from "../../server/forwarding-rules";
import { isPortClosed } from "../../server/port-rule";
import { listClientPorts } from "../../config/client-ports";

const SPARE_PORT = 21810;

/** Listens temporarily on the client ports of `to` where no server runs. */
export async function testPortForwarding(move: EnsemblePair): Promise<Problem[]> {
  const { from, to } = move;
  const listening = await Promise.all(
    to.servers.map(({ host }) => openTemporaryListeners(host, listClientPorts(to))),
  );
  try {
    // A running server would answer the trial now, but the move stops that server and then repeats the trial.
    const unfit = to.servers.filter((_, index) => listening[index]?.lacksInterpreter);
    if (unfit.length > 0) return unfit.map(({ name }) => cannotListenProblem(name));
    const testIfReachable = async (server: Server) =>
      (await ifReachable(testServerForwarding(move, server))) ?? [
        cannotForwardProblem(server.name, "it cannot be reached"),
      ];
    return (await Promise.all(from.servers.map(testIfReachable))).flat();
  } finally {
    await Promise.all(listening.map((listener) => listener.release()));
  }
}

async function testServerForwarding(move: EnsemblePair, server: Server): Promise<Problem[]> {
  const problems: Problem[] = [];
  // The trials run one at a time, because each changes the host's routing and then restores it.
  for (const [, toPort] of listPortPairs(move))
    if (problems.length === 0) problems.push(...(await testForwardedPort(move, server, toPort)));
  return problems;
}

async function testForwardedPort(
  move: EnsemblePair,
  { name, host, address }: Server,
  toPort: number,
): Promise<Problem[]> {
  const port = await findFreePort(host, SPARE_PORT);
  const forwarding = { ...buildForwardingSpec(move, name), port, pairs: [[port, toPort] as const] };
  const held = await forwardTemporarily(forwarding);
  try {
    if (held.firstLine !== "ready") return [cannotForwardProblem(name, held.firstLine)];
    const other = [...move.from.servers, ...move.to.servers].find(
      (candidate) => candidate.name !== name,
    ) as Server;
    const { kind, reason } = await probePort({ host: other.host, port, address });
    if (kind === "open") return [];
    // A destination whose port an earlier move has closed answers with a reset, which has been forwarded too.
    if (kind === "refused" && (await isPortClosed(getForwardingDestination(move, name).endpoint))) return [];
    return [
      {
        code: "forwarding-blocked",
        where: name,
        found: `no connection from ${other.name} through its port ${port} to ${forwarding.toAddress}:${toPort}: ${reason}`,
        expected: "for forwardClientPort, that it can forward connections there",
        fix:
          `Let its firewall forward them: ufw route allow proto tcp to ${forwarding.toAddress} port ${toPort}, a policy or direct rule of firewalld, iptables -I FORWARD -m conntrack --ctstate DNAT -j ACCEPT, or the same rule in Docker's chain DOCKER-USER. ` +
          `The other host must take connections from ${name}. Port ${port} is needed only for this trial.`,
      },
    ];
  } finally {
    await held.release();
  }
}

const cannotForwardProblem = defineProblem("forwarding-not-possible", (where: string, reason: string) => ({
  where,
  found: `that it cannot forward a port: ${reason}`,
  expected: "for forwardClientPort, nftables or iptables, iproute2, and a kernel with NAT",
  fix: "Install them. Or repoint every client as a consumer.",
}));

const cannotListenProblem = defineProblem("forwarding-not-testable", (where: string) => ({
  where,
  found: "neither perl nor python",
  expected: "for forwardClientPort, one of them, to accept a trial connection while ZooKeeper is stopped",
  fix: "Install one. Or set forwardClientPort: false, and repoint every client as a consumer.",
}));

/** Warns about hosts without systemd, where nothing restores the forwarding after a reboot. */
export async function collectRebootWarnings({ servers }: Ensemble): Promise<string[]> {
  const hasSystemd = await Promise.all(servers.map(({ host }) => host.query(hasSystemdScript, {})));
  const without = servers.filter((_, index) => !hasSystemd[index]);
  if (without.length === 0) return [];
  return [
    `without systemd, a reboot of ${formatServers({ servers: without })} ends its forwarding until the next pulumi up`,
  ];
}
