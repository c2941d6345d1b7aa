/**
 * Runs a temporary forwarding proxy on one host of `from`, to test that the real proxy would work there
 * (`try-forwarding.ts`). The trial uses a spare port, so that no client notices it. Its two legs are tested separately:
 *
 * 1. From a client to the proxy. This goes over loopback, because the host's firewall need not admit anyone to the
 *    spare port.
 * 2. From the proxy to the destination. The proxy tries that by itself, and prints the outcome as its first line: `ready` or
 *    `blocked REASON`. Any other line says why the proxy could not be set up.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { parseDialFailure } from "../../../host/contract";
import { joinHostAndPort } from "../../../host/host-and-port";
import { splitFirstWord } from "../../../host/script";
import { findFreePort } from "../../../host/sockets";
import { probePort } from "../../protocol/try-port";
import type { EnsemblePair, Server } from "../../server/ensemble";
import { buildForwardingSpec, getForwardingDestination } from "../../server/forwarding-pairs";
import { forwardTemporarily } from "../../server/forwarding-rules";
import { isPortClosed } from "../../server/port-rule";

/** The search for a free port for the trial begins here. */
const SPARE_PORT = 21810;

interface Trial {
  /** The port of the destination to forward to. */
  readonly toPort: number;
  /** The firewall mark for the proxy's packets. */
  readonly mark: string;
}

export async function runTrialProxy(
  move: EnsemblePair,
  server: Server,
  { toPort, mark }: Trial,
): Promise<Problem[]> {
  const { name, host } = server;
  const sparePort = await findFreePort(host, SPARE_PORT);
  // The spare port replaces the client port twice: `port` identifies the forwarding on its host, and `pairs` says what
  // is forwarded.
  const pairs = [[sparePort, toPort] as const];
  const proxy = await forwardTemporarily({
    ...buildForwardingSpec(move, name),
    port: sparePort,
    mark,
    pairs,
  });
  try {
    const [outcome, reason] = splitFirstWord(proxy.firstLine);
    const isRunning = outcome === "ready" || outcome === "blocked";
    if (!isRunning) return [cannotForwardProblem(name, proxy.firstLine)];

    const problems = await checkClientToProxy(server, sparePort);
    if (problems.length > 0) return problems;

    return outcome === "blocked" ? await checkBlockedDestination(move, server, { toPort, reason }) : [];
  } finally {
    await proxy.release();
  }
}

/** Leg 1. */
async function checkClientToProxy({ name, host }: Server, port: number): Promise<Problem[]> {
  const probe = await probePort({ host, port, address: "127.0.0.1" });
  if (probe.kind === "open") return [];
  return [cannotForwardProblem(name, `no connection to 127.0.0.1:${port}: ${probe.reason}`)];
}

/** Leg 2, if the proxy could not connect. */
async function checkBlockedDestination(
  move: EnsemblePair,
  { name }: Server,
  { toPort, reason }: { readonly toPort: number; readonly reason: string },
): Promise<Problem[]> {
  const destination = getForwardingDestination(move, name);
  // If an earlier move has closed the destination's port, our own firewall rule has refused the connection. The host
  // can be reached.
  const isRefusedByOurRule =
    parseDialFailure(reason) === "refused" && (await isPortClosed(destination.endpoint));
  if (isRefusedByOurRule) return [];
  return [blockedProblem(name, { toAddress: destination.address, toPort, reason })];
}

const cannotForwardProblem = defineProblem("forwarding-not-possible", (where: string, reason: string) => ({
  where,
  message:
    `this host cannot forward a port: ${reason}. ` +
    "Forwarding needs nftables or iptables, a kernel with TPROXY, and a firewall that accepts " +
    "loopback connections.",
  fix: "Provide what is missing, and run the same command again. Or set forwardClientPort: false, and list every client application under consumers, so that the migration gives it the target's addresses.",
}));

const blockedProblem = defineProblem(
  "forwarding-blocked",
  (name: string, { toAddress, toPort, reason }: { toAddress: string; toPort: number; reason: string }) => ({
    where: name,
    message:
      `there is no connection to ${joinHostAndPort(toAddress, toPort)}: ${reason}. ` +
      "With forwardClientPort, a proxy connects there as the user nobody.",
    fix: `Let the firewall of ${toAddress} admit ${name} to port ${toPort}, and allow that connection in the outgoing rules of ${name}.`,
  }),
);
