/** The errors of an open SSH connection (`link.ts`). Each function takes the host's short name first. */
import { HostUnreachable } from "../../engine/errors";
import { DialFailed, parseDialFailure, type DialFailure } from "../contract";
import { formatMs, type Deadline } from "../deadline";
import { ChannelRefused } from "./transport";

/** The reason code with which sshd refuses a channel that its configuration forbids (RFC 4254, 5.1). */
const ADMINISTRATIVELY_PROHIBITED = 1;

/** @param failure what the SSH client has reported, or undefined if the connection was closed in good order */
export function createConnectionLostError(host: string, failure: string | undefined): HostUnreachable {
  return new HostUnreachable(host, {
    code: "ssh-connection-lost",
    failureCause: "disconnected",
    reason: failure ? `the SSH connection was lost: ${failure}` : "the SSH connection was closed",
    fix: "The running commands may or may not have ended: check before you run them again.",
  });
}

export function createStartTimeoutError(host: string, what: string, deadline: Deadline): HostUnreachable {
  return new HostUnreachable(host, {
    code: "ssh-timeout",
    failureCause: "timeout",
    reason: `${what} within ${formatMs(deadline.ms)}`,
    fix: "Check the load on the host, and the programs that run there.",
  });
}

export function createNotStartedError(host: string, description: string, cause: Error): HostUnreachable {
  return new HostUnreachable(host, {
    code: "ssh-session-refused",
    failureCause: "login",
    reason: `the SSH server did not start \`${description}\`: ${cause.message}`,
    fix: "Check MaxSessions (at least 10) and ForceCommand in sshd_config.",
  });
}

/** @param target the `ADDRESS:PORT` to which the host was asked to connect */
export function createDialTimeoutError(host: string, target: string, deadline: Deadline): DialFailed {
  return createDialError(host, target, {
    kind: "unanswered",
    reason: `no answer within ${formatMs(deadline.ms)}`,
  });
}

export function explainDialFailure(host: string, target: string, cause: Error): DialFailed {
  const isForbidden = cause instanceof ChannelRefused && cause.reason === ADMINISTRATIVELY_PROHIBITED;
  const kind = isForbidden ? "forbidden" : parseDialFailure(cause.message);
  return createDialError(host, target, { kind, reason: cause.message });
}

function createDialError(
  host: string,
  target: string,
  { kind, reason }: { readonly kind: DialFailure; readonly reason: string },
): DialFailed {
  return new DialFailed(host, kind, {
    reason: `cannot connect to ${target} from the host: ${reason}`,
    fix: DIAL_FIXES[kind],
  });
}

const DIAL_FIXES: Readonly<Record<DialFailure, string>> = {
  refused: "Nothing listens there. Check whether the server runs.",
  unanswered: "Check whether that machine is up, and whether a firewall is between the two.",
  forbidden:
    "Set `AllowTcpForwarding yes` (or `local`) for this user in sshd_config and reload sshd. Also check DisableForwarding and PermitOpen there, no-port-forwarding and restrict in authorized_keys, and permit-port-forwarding in a certificate.",
  failed: "Try the same with `nc -vz` on the host.",
};
