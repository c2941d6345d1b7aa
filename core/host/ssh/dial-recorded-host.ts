/**
 * Connects to a host that is declared by name, although the name may lead to another machine by now. Operators often point the old
 * servers' DNS records at the new hosts, and a rollback must still reach the old machines. So a migration records each host's IP
 * address at its first move.
 *
 * The recorded address is the safe choice, but it may be unreachable from here: this operator may have another view of the DNS, such
 * as a public address in place of a private one. There are three cases:
 *
 * 1. The host key does not identify the machine. Only the recorded address is safe.
 * 2. The name still resolves to the recorded address. The name is dialled as usual.
 * 3. Otherwise the name gets a single attempt, in which the host key exposes a wrong machine. Then the recorded address is dialled.
 */
import { HostUnreachable, LoginFailed } from "../../engine/errors";
import type { Connection } from "../contract";
import { isDirectConnection, lookUpLocally } from "../local-lookup";
import { dialSsh } from "./dial";
import type { DialContext, SshTransport } from "./transport";

export interface RecordedHost {
  /** The IP address that the name had at the first move. */
  readonly address: string;
  /** Whether the connection has a host key that no other declared machine has. */
  readonly hasUniqueKey: boolean;
}

export async function dialRecordedHost(
  connection: Connection,
  { address, hasUniqueKey }: RecordedHost,
  context: DialContext,
): Promise<SshTransport> {
  const recordedConnection = { ...connection, host: address };
  if (!hasUniqueKey) return dialSsh(recordedConnection, context);
  if (await doesNameLeadTo(address, connection)) return dialSsh(connection, context);
  try {
    return await dialSsh({ ...connection, dialErrorLimit: 1 }, context);
  } catch (error) {
    // Any other failure is final. In particular, another attempt after a refused login could lock the account.
    if (!isWrongKeyOrNoAnswer(error)) throw error;
    return dialSsh(recordedConnection, context);
  }
}

/** The operator's own lookup says nothing about a name that a jump host resolves. */
async function doesNameLeadTo(address: string, connection: Connection): Promise<boolean> {
  if (!isDirectConnection(connection)) return false;
  const currentAddresses = await lookUpLocally(connection.host);
  return currentAddresses.includes(address);
}

function isWrongKeyOrNoAnswer(error: unknown): boolean {
  const hasWrongKey = error instanceof LoginFailed;
  const isUnreachable = error instanceof HostUnreachable && error.failureCause === "unreachable";
  return hasWrongKey || isUnreachable;
}
