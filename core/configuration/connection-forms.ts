/**
 * The three forms of a host's SSH connection, which keep the operator's own logins out of Pulumi's state and saved plans.
 *
 * `pulumi up --plan` refuses inputs that differ from those of the preview, so the inputs must be the same for everyone
 * who has the same stack file. Pulumi therefore stores only the portable form:
 *
 *     written    { host: zk1 }
 *        │  portable-connections.ts
 *     portable   { host: 192.0.2.11, hostKey: …, openssh: { destination: zk1, shared: {…} } }
 *        │  usable-connections.ts
 *     usable     { host: 192.0.2.11, hostKey: …, user: alice, privateKeyFile: …, proxy: {…} }
 *
 * None of the forms has been validated yet, so each may have any further fields.
 */
import { isMap } from "../arguments/schema-lookup";
import { hasUnknownValue } from "../arguments/unknown-values";
import { mapValues } from "../engine/json";
import type { PlainObject } from "./connections";

/** As the user has written it. Its `host` may be an alias in ~/.ssh/config. */
export type WrittenConnection = PlainObject;

/**
 * As Pulumi stores it. The address, the port and the host key are _pinned_: they were looked up once and written into the
 * connection, so that a different ~/.ssh/config cannot redirect a later command to another machine.
 */
export type PortableConnection = PlainObject & {
  /** Absent if OpenSSH had nothing to pin, in which case the connection is stored exactly as it was written. */
  readonly openssh?: LoginHints;
};

/** With the login of the operator who is running the command. It is never stored. */
export type UsableConnection = PlainObject;

/** What each operator needs in order to look up their own login. */
export interface LoginHints {
  /** The host as the stack file names it, which may be an alias in ~/.ssh/config. */
  readonly destination: string;
  /** The settings for all connections, from the stack's `ssh` and its secrets. */
  readonly shared: PlainObject;
}

/**
 * Applies `change` to every connection, at any depth. Skips a connection that is malformed or not known yet, which the
 * resource reports.
 */
export function mapConnections(
  properties: PlainObject,
  change: (connection: PlainObject) => PlainObject,
): PlainObject {
  const mapValue = (value: unknown, key?: string): unknown => {
    if (Array.isArray(value)) return value.map((element) => mapValue(element));
    if (!isMap(value)) return value;
    const isConnection = key === "connection" && typeof value["host"] === "string";
    if (!isConnection) return mapConnections(value, change);
    return hasUnknownValue(value) ? value : change(value);
  };
  return mapValues(properties, mapValue);
}
