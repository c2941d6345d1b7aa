/**
 * Turns a connection as the user has written it into the _portable_ form, which Pulumi stores (`connection-forms.ts`):
 *
 *     { host: zk1 }  →  { host: 192.0.2.11, hostKey: …, openssh: { destination: zk1, shared: {…} } }
 *
 * The address, the port and the host key are _pinned_: they are taken from the operator's OpenSSH configuration once, and written
 * into the connection. The login is left out, because it differs between operators. `openssh` says how to look it up later.
 */
import { isDeepStrictEqual } from "node:util";
import { Refusal } from "../engine/errors";
import { omitUndefined } from "../engine/json";
import { hostKeyRevokedProblem } from "../host/ssh/host-key-errors";
import { mapConnections, type PortableConnection, type WrittenConnection } from "./connection-forms";
import { ConnectionResolver, type PlainObject } from "./connections";
import type { CompletedConnection } from "./logins";
import { SshLookups } from "./ssh-lookups";

/**
 * For the packaged Pulumi program, which has already completed the connection from OpenSSH's configuration.
 * @param shared the settings for all connections, from the stack's `ssh` and its secrets
 */
export function toPortableConnection(
  { written, connection: completed }: Omit<CompletedConnection, "where">,
  shared: PlainObject,
): PortableConnection {
  const openssh = { destination: String(written["host"]), shared };
  return { ...pinEndpoint(written, completed), openssh };
}

/** Copies the address, the port and the host key from the completed connection, and nothing of its login. */
function pinEndpoint(written: WrittenConnection, completed: unknown): PlainObject {
  const { host, port, hostKey } = completed as PlainObject;
  return { ...written, host, ...omitUndefined({ port, hostKey }) };
}

/**
 * For the provider's `check`, which also gets written connections from a user's own program. Returns a function that makes every
 * connection in a resource's properties portable. That function throws a Refusal for a host key that is revoked.
 */
export function createConnectionPinner(): (properties: PlainObject) => PlainObject {
  const lookups = new SshLookups();
  const ensurePortable = (connection: PlainObject) => {
    const isAlreadyPortable = "openssh" in connection;
    return isAlreadyPortable ? connection : pinConnection(connection, lookups);
  };
  return (properties) => mapConnections(properties, ensurePortable);
}

/**
 * Leaves the connection exactly as it was written if OpenSSH has nothing to pin. That matters for a host that the same stack creates:
 * 1. In the preview, the host's address is unknown. Its connection is skipped, and goes into the saved plan as written.
 * 2. In `pulumi up --plan`, the address is known. If the connection gained the field `openssh` now, Pulumi would refuse the plan.
 */
function pinConnection(written: WrittenConnection, lookups: SshLookups): PortableConnection {
  const resolver = new ConnectionResolver(lookups.get(), {});
  const { connection: completed, problems } = resolver.complete(String(written["host"]), written);
  const revocations = problems.filter(hostKeyRevokedProblem.matches);
  if (revocations.length > 0) throw new Refusal(revocations);

  const hasNothingToPin = isDeepStrictEqual(pinEndpoint(written, completed), written);
  if (hasNothingToPin) return written;
  return toPortableConnection({ written, connection: completed }, {});
}
