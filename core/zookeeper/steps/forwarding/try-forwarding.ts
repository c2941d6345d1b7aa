/**
 * Tests the forwarding on a spare port of each host, by connecting from another host. Forwarded packets traverse
 * firewall chains that other packets do not, and Docker and firewalld drop them in those chains.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { listen } from "../../../host/listen";
import { freePort } from "../../../host/sockets";
import { tryPort } from "../../protocol/try-port";
import { formatServers, type Ensemble, type Server, type FromTo } from "../../server/ensemble";
import { hasSystemdScript } from "../../../host/firewall/forwarding";
import { forwardingFrom, portPairsOf } from "../../server/forwarding-pairs";
import { forwardForAMoment } from "../../server/forwarding-rules";
import { allPortsOf } from "../../config/client-ports";

const SPARE_PORT = 21810;

/**
 * Listens temporarily on the client ports of `to` where no server runs. The firewall of `to` must not refuse clients
 * yet.
 */
export async function tryForwarding(move: FromTo): Promise<Problem[]> {
  const { from, to } = move;
  const listening = await Promise.all(to.servers.map(({ host }) => listen(host, allPortsOf(to))));
  try {
    return (await Promise.all(from.servers.map((server) => tryOn(move, server)))).flat();
  } finally {
    await Promise.all(listening.map((listener) => listener.release()));
  }
}

async function tryOn(move: FromTo, server: Server): Promise<Problem[]> {
  const problems: Problem[] = [];
  // The trials run one at a time, because each changes the host's routing and then restores it.
  for (const [, toPort] of portPairsOf(move))
    if (problems.length === 0) problems.push(...(await tryTo(move, server, toPort)));
  return problems;
}

async function tryTo(move: FromTo, { name, host, address }: Server, toPort: number): Promise<Problem[]> {
  const port = await freePort(host, SPARE_PORT);
  const forwarding = { ...forwardingFrom(move, name), port, pairs: [[port, toPort] as const] };
  const held = await forwardForAMoment(forwarding);
  try {
    if (held.firstLine !== "ready") return [withoutRules(name, held.firstLine)];
    const other = [...move.from.servers, ...move.to.servers].find(
      (candidate) => candidate.name !== name,
    ) as Server;
    const { kind, reason } = await tryPort({ host: other.host, port, address });
    if (kind === "open") return [];
    return [
      {
        code: "forwarding-blocked",
        where: name,
        found: `no connection from ${other.name} through its port ${port} to ${forwarding.toAddress}:${toPort}: ${reason}`,
        expected: "for forwardClientPort, that it can forward connections there",
        fix:
          "Let its firewall forward them: with Docker in the chain DOCKER-USER, with firewalld by a policy. " +
          `The other host must take connections from ${name}, and needs perl or python for this trial. Port ${port} is needed only for it.`,
      },
    ];
  } finally {
    await held.release();
  }
}

const withoutRules = defineProblem("forwarding-not-possible", (where: string, why: string) => ({
  where,
  found: `that it cannot forward a port: ${why}`,
  expected: "for forwardClientPort, nftables 0.9 or newer, iproute2, and a kernel with NAT",
  fix: "Install them. Or repoint every client as a consumer.",
}));

/** Warns about hosts without systemd, where nothing restores the forwarding after a reboot. */
export async function warnOfReboot({ servers }: Ensemble): Promise<string[]> {
  const hasSystemd = await Promise.all(servers.map(({ host }) => host.query(hasSystemdScript, {})));
  const without = servers.filter((_, index) => !hasSystemd[index]);
  if (without.length === 0) return [];
  return [
    `without systemd, a reboot of ${formatServers({ servers: without })} ends its forwarding until the next pulumi up`,
  ];
}
