/**
 * Observes servers the way their clients see them: at the address in the connect string, from another host.
 *
 * Neither side's view is enough by itself:
 * - The server's own host can find the server serving although clients are kept out, because `Server.status` falls back to a
 *   loopback address that bypasses our firewall rule.
 * - Another host can get an answer although the server is down, because after a live move the server's host may forward its
 *   client port to the other ensemble.
 *
 * The probe is `srvr` rather than a session, because opening a session is a transaction. That transaction would change
 * the zxid that proves an ensemble unused, and a live move would take it for a client's write on its copy.
 *
 * In this file, a server *serves* if it answers as a member of a quorum, which `hasLeader` tests. A `quick` query waits 2 s for
 * the answer instead of 10 s.
 */
import { ask, RETHROW_FAILED } from "../../engine/ask";
import { DialFailed, type Host } from "../../host/contract";
import { findReachable, pingHost } from "../../host/reachable";
import { hasLeader, type SrvrAnswer } from "../protocol/srvr";
import { askStatus, type Server, type ServerStatus } from "../server/ensemble";
import { mayBeForwarded } from "../server/forwarding-rules";
import { isPortClosed } from "../server/port-rule";

/** If the server is open, `answer` is what another host has received, where one could ask. Otherwise it is the own host's. */
export interface ClientAccess extends ServerStatus {
  /** Whether the server serves, and answers at its client address. */
  readonly isOpen: boolean;
  /**
   * Names of the hosts that could not connect to the client address although the server serves. If no other host could try, and
   * our firewall rule may be in place, this has the name of the server itself.
   */
  readonly blockedFrom: readonly string[];
}

/** What another host has found at the server's client address. */
type Probe =
  | { readonly outcome: "serving"; readonly answer: SrvrAnswer }
  /** The host could not connect, or has found no serving server. */
  | { readonly outcome: "blocked"; readonly hostName: string }
  /** The host's sshd forbids such connections, which says nothing about the server. */
  | { readonly outcome: "untried" };

/**
 * Checks whether clients can reach a server.
 * @param otherHosts hosts to connect from. All of them are tried only if the first does not settle the question, so a healthy
 *   server costs one round trip.
 */
export async function observeClientAccess(
  server: Server,
  otherHosts: readonly Host[],
): Promise<ClientAccess> {
  const [firstHost] = otherHosts;
  const [ownStatus, firstProbe] = await Promise.all([
    observeServer(server),
    firstHost ? probeFrom(firstHost, server, { quick: true }) : undefined,
  ]);
  if (firstProbe?.outcome === "serving") {
    const mayAnswerBeForwarded = await mayOtherEnsembleAnswer(ownStatus);
    if (!mayAnswerBeForwarded) return toOpenAccess(ownStatus, firstProbe.answer);
  }

  if (!isOwnHostReachable(ownStatus)) return judgeServerOfUnreachableHost(ownStatus, otherHosts);
  if (!hasLeader(ownStatus)) return toClosedAccess(ownStatus);
  return judgeServingServer(ownStatus, otherHosts);
}

/**
 * Asks a server from its own host. If a quick query gets no answer in time, either the server is slow or the host is gone. So
 * the host is pinged, and only if it responds is the server asked again, with the full timeout.
 *
 * @returns a status without an `answer` if the host is unreachable
 */
export async function observeServer(server: Server): Promise<ServerStatus> {
  const quickStatus = await askStatus(server, { quick: true });
  if (quickStatus.answer?.kind !== "late") return quickStatus;
  const ping = await ask(pingHost(server.host), RETHROW_FAILED);
  if (ping.state === "unknown") return { server, name: server.name, failure: ping };
  return askStatus(server);
}

function isOwnHostReachable(ownStatus: ServerStatus): boolean {
  return ownStatus.answer !== undefined;
}

/** Whether the server's host says that the server does not serve, and may be forwarding the client port. */
async function mayOtherEnsembleAnswer(ownStatus: ServerStatus): Promise<boolean> {
  const { ensemble, endpoint } = ownStatus.server;
  const isKnownNotToServe = isOwnHostReachable(ownStatus) && !hasLeader(ownStatus);
  if (!ensemble.mayForward || !isKnownNotToServe) return false;
  return mayBeForwarded(endpoint);
}

/** A server whose own host is unreachable is open if any other host finds it serving. */
async function judgeServerOfUnreachableHost(
  ownStatus: ServerStatus,
  otherHosts: readonly Host[],
): Promise<ClientAccess> {
  const probes = await probeFromReachableHosts(otherHosts, ownStatus.server, { quick: true });
  const success = probes.find((probe) => probe.outcome === "serving");
  return success ? toOpenAccess(ownStatus, success.answer) : toClosedAccess(ownStatus);
}

/** Finds out whether clients are kept out of a server that serves on its own host. */
async function judgeServingServer(
  ownStatus: ServerStatus,
  otherHosts: readonly Host[],
): Promise<ClientAccess> {
  const { server } = ownStatus;
  const probes = await probeFromReachableHosts(otherHosts, server, { quick: false });
  const success = probes.find((probe) => probe.outcome === "serving");
  if (success) return toOpenAccess(ownStatus, success.answer);

  const blockedFrom = probes.filter((probe) => probe.outcome === "blocked").map(({ hostName }) => hostName);
  if (blockedFrom.length > 0) return toClosedAccess(ownStatus, blockedFrom);

  // No other host could try, so our firewall rule on the server's own host decides.
  if (await isKnownToHaveNoRule(server)) return toOpenAccess(ownStatus, ownStatus.answer);
  return toClosedAccess(ownStatus, [server.name]);
}

async function isKnownToHaveNoRule(server: Server): Promise<boolean> {
  const hasRule = await ask(isPortClosed(server.endpoint), RETHROW_FAILED);
  return hasRule.state === "known" && !hasRule.value;
}

async function probeFromReachableHosts(
  hosts: readonly Host[],
  server: Server,
  options: { quick: boolean },
): Promise<Probe[]> {
  const reachableNames = await findReachable(hosts);
  const reachableHosts = hosts.filter(({ name }) => reachableNames.has(name));
  return Promise.all(reachableHosts.map((host) => probeFrom(host, server, options)));
}

async function probeFrom(host: Host, server: Server, options: { quick: boolean }): Promise<Probe> {
  const { answer, failure } = await askStatus(server, { ...options, from: host });
  if (failure?.error instanceof DialFailed && failure.error.kind === "forbidden")
    return { outcome: "untried" };
  if (answer && hasLeader({ answer })) return { outcome: "serving", answer };
  return { outcome: "blocked", hostName: host.name };
}

function toOpenAccess(ownStatus: ServerStatus, answer: SrvrAnswer | undefined): ClientAccess {
  return { ...ownStatus, answer, isOpen: true, blockedFrom: [] };
}

function toClosedAccess(ownStatus: ServerStatus, blockedFrom: readonly string[] = []): ClientAccess {
  return { ...ownStatus, isOpen: false, blockedFrom };
}
