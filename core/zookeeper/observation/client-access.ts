/**
 * Observes servers the way their clients see them: at the address in the connect string, from another host.
 *
 * `Server.status` alone cannot show this, because it connects from the server's own host and falls back to the reserved
 * address, which bypasses the firewall rule that keeps clients away from a replicating server.
 *
 * The probe is `srvr` rather than a session, because opening a session is a transaction. That transaction would change
 * the zxid that proves an ensemble unused, and the relay would treat it as a foreign write.
 */
import { ask, isConfirmed, RETHROW_FAILED } from "../../engine/ask";
import { DialFailed, type Host } from "../../host/contract";
import { findReachable, pingHost } from "../../host/reachable";
import { hasLeader, type SrvrAnswer } from "../protocol/srvr";
import { askStatus, type Server, type ServerStatus } from "../server/ensemble";
import { isForwardingActive, readForwardingState } from "../server/forwarding-rules";
import { isPortClosed } from "../server/port-rule";

export interface ClientAccess extends ServerStatus {
  /** Whether the server belongs to a quorum and answers at its client address. */
  readonly isOpen: boolean;
  /** Names of the hosts that could not connect to the client address although the server is serving. */
  readonly blockedFrom: readonly string[];
}

/** Like `Server.status`, but distinguishes an unreachable host (no `answer`) from a slow server (`late`). */
export async function observeServer(server: Server): Promise<ServerStatus> {
  const { name, host } = server;
  const status = await askStatus(server, { quick: true });
  if (status.answer?.kind !== "late") return status;
  const ping = await ask(pingHost(host), RETHROW_FAILED);
  return ping.state === "known" ? askStatus(server) : { server, name, failure: ping };
}

/**
 * Checks whether clients can reach a server. If its own host is unreachable, `answer` is the reply that another host
 * received.
 *
 * @param otherHosts hosts to connect from. The rest are tried only if the first fails, so a healthy server costs one
 *   round trip.
 */
export async function observeClientAccess(
  server: Server,
  otherHosts: readonly Host[],
): Promise<ClientAccess> {
  const [own, first] = await Promise.all([
    observeServer(server),
    otherHosts[0] && queryAsClient(server, otherHosts[0], { quick: true }),
  ]);
  if (hasLeader({ answer: first }) && !(await isAnsweredByOther(own)))
    return { ...own, answer: first, isOpen: true, blockedFrom: [] };
  if (own.answer && !hasLeader(own)) return { ...own, isOpen: false, blockedFrom: [] };

  const reachable = await findReachable(otherHosts);
  const attempts = await Promise.all(
    otherHosts
      .filter(({ name }) => reachable.has(name))
      .map(async (host) => ({
        name: host.name,
        answer: await queryAsClient(server, host, { quick: !own.answer }),
      })),
  );
  const answer = attempts.find(hasLeader)?.answer;
  if (answer) return { ...own, answer, isOpen: true, blockedFrom: [] };
  if (!own.answer) return { ...own, isOpen: false, blockedFrom: [] };

  const blockedFrom = attempts.filter((attempt) => attempt.answer).map(({ name }) => name);
  if (blockedFrom.length > 0) return { ...own, isOpen: false, blockedFrom };
  // No other host can probe the server, so fall back to checking our firewall rule on the server's own host.
  const isOpen = isConfirmed(
    await ask(isPortClosed(server.endpoint), RETHROW_FAILED),
    (isClosed) => !isClosed,
  );
  return { ...own, isOpen, blockedFrom: isOpen ? [] : [server.name] };
}

/** Whether the server does not serve, and its host may forward the client address to the other ensemble. */
async function isAnsweredByOther(own: ServerStatus): Promise<boolean> {
  const { ensemble, endpoint } = own.server;
  if (!ensemble.mayForward || !own.answer || hasLeader(own)) return false;
  const state = await ask(readForwardingState(endpoint));
  return state.state === "unknown" || isForwardingActive(state.value);
}

/** @returns undefined if the sshd of `from` forbids the connection, which says nothing about the server */
async function queryAsClient(
  server: Server,
  from: Host,
  options: { quick: boolean },
): Promise<SrvrAnswer | undefined> {
  const { answer = { kind: "refused" }, failure } = await askStatus(server, { ...options, from });
  return failure?.error instanceof DialFailed && failure.error.kind === "forbidden" ? undefined : answer;
}
