/**
 * Keeps the operator's OpenSSH logins out of Pulumi's state and saved plans.
 *
 * `pulumi up --plan` refuses inputs that differ from those of the preview, so the inputs must be the same for everyone
 * who has the same stack file. A connection therefore has three forms:
 *
 *     written    { host: zk1 }
 *     portable   { host: 192.0.2.11, hostKey: …, openssh: { destination: zk1, shared: {…} } }
 *     usable     { host: 192.0.2.11, hostKey: …, user: alice, privateKeyFile: …, proxy: {…} }
 *
 * Pulumi stores the portable form. That form *pins* the address, the port and the host key, so that a different
 * ~/.ssh/config cannot redirect a later command to another machine.
 *
 * | from     | to       | function                       | called by                                        |
 * | -------- | -------- | ------------------------------ | ------------------------------------------------ |
 * | written  | portable | {@link toPortableConnection}   | the packaged Pulumi program                      |
 * | written  | portable | {@link createConnectionPinner} | the provider's `check`, for a user's own program |
 * | portable | usable   | {@link createLoginCompleter}   | the provider, on the machine where it runs       |
 */
import { isDeepStrictEqual } from "node:util";
import { isMap } from "../arguments/schema-lookup";
import { hasUnknownValue } from "../arguments/unknown-values";
import { MigrationError, Refusal } from "../engine/errors";
import { mapValues, omitUndefined } from "../engine/json";
import { ConnectionResolver, hostKeyRevokedProblem, type PlainObject } from "./connections";
import type { CompletedConnection } from "./logins";
import { createSshConfigLookup, type SshConfigLookup } from "./openssh";
import { isPlainWord } from "./ssh-entry";

/** Stored under `openssh` in a portable connection. */
interface StoredOpenSshLogin {
  /** The host as the stack file names it, which may be an alias in ~/.ssh/config. */
  readonly destination: string;
  /** The settings for all connections, from the stack's `ssh` and its secrets. */
  readonly shared: PlainObject;
}

/** @param shared see {@link StoredOpenSshLogin.shared} */
export function toPortableConnection(
  { written, connection }: Omit<CompletedConnection, "where">,
  shared: PlainObject,
): PlainObject {
  const openssh: StoredOpenSshLogin = { destination: String(written["host"]), shared };
  return { ...pinEndpoint(written, connection), openssh };
}

function pinEndpoint(written: PlainObject, completed: unknown): PlainObject {
  const { host, port, hostKey } = completed as PlainObject;
  return { ...written, host, ...omitUndefined({ port, hostKey }) };
}

/**
 * Returns a function that makes every connection in a resource's properties portable. That function throws a Refusal for a
 * host key that known_hosts marks as revoked.
 */
export function createConnectionPinner(): (properties: PlainObject) => PlainObject {
  const lookups = new SshLookups();
  return (properties) => mapConnections(properties, (connection) => pinConnection(connection, lookups));
}

function pinConnection(written: PlainObject, lookups: SshLookups): PlainObject {
  const isAlreadyPortable = "openssh" in written;
  if (isAlreadyPortable) return written;
  const resolver = new ConnectionResolver(lookups.get(), {});
  const { connection, problems } = resolver.complete(String(written["host"]), written);
  const revocations = problems.filter(hostKeyRevokedProblem.matches);
  if (revocations.length > 0) throw new Refusal(revocations);

  // A plan may have been saved while the host's address was still unknown, and Pulumi would refuse that plan if the
  // connection gained a property. So a connection is changed only if OpenSSH has something to pin.
  const hasNothingToPin = isDeepStrictEqual(pinEndpoint(written, connection), written);
  return hasNothingToPin ? written : toPortableConnection({ written, connection }, {});
}

/**
 * Returns a function that makes every connection in a resource's `properties` usable, with the current operator's login.
 *
 * The `properties` may come from Pulumi's state, so `ssh.configFile` is taken only from `programInputs`, the program's
 * present inputs. That file can name local commands, and whoever can edit the state must not be able to choose it.
 */
export function createLoginCompleter(): (properties: PlainObject, programInputs: PlainObject) => PlainObject {
  const lookups = new SshLookups();
  return (properties, programInputs) => {
    const configFile = findConfigFile(programInputs);
    return mapConnections(properties, (connection) => toUsableConnection(connection, lookups, configFile));
  };
}

/** All portable connections of a stack name the same file. */
function findConfigFile(value: unknown): string | undefined {
  if (!isMap(value)) return undefined;
  const storedLogin = value["openssh"];
  if (isMap(storedLogin) && isMap(storedLogin["shared"]))
    return storedLogin["shared"]["configFile"] as string | undefined;
  return Object.values(value).map(findConfigFile).find(Boolean);
}

function toUsableConnection(
  portable: PlainObject,
  lookups: SshLookups,
  configFile: string | undefined,
): PlainObject {
  // `ssh` may paste the address into a local shell command, so a suspicious address must never reach it.
  if (!isPlainWord(portable["host"])) return addLogin(portable, WITHOUT_OPENSSH);
  try {
    return addLogin(portable, lookups.get(configFile));
  } catch (error) {
    // An unusable configuration file is reported when the stack's configuration is read.
    if (error instanceof MigrationError) return addLogin(portable, WITHOUT_OPENSSH);
    throw error;
  }
}

const WITHOUT_OPENSSH: SshConfigLookup = () => undefined;

/** Looks the login up by the name that the user wrote, because ~/.ssh/config may know the host only by that name. */
function addLogin(portable: PlainObject, lookUp: SshConfigLookup): PlainObject {
  const { openssh, ...pinned } = portable;
  // A connection that had nothing to pin has no `openssh`.
  const { destination, shared } = (openssh ?? {
    destination: pinned["host"],
    shared: {},
  }) as StoredOpenSshLogin;
  const { configFile: _untrustedConfigFile, ...sharedLogin } = shared;
  // The resolver's problems are ignored, because they are reported where a connection is made portable.
  const { connection } = new ConnectionResolver(lookUp, sharedLogin).complete("", {
    ...pinned,
    host: destination,
  });
  return restorePinnedEndpoint(connection as PlainObject, pinned);
}

/** Replaces the address and the port that OpenSSH has just supplied. A pinned connection without a port uses the default port. */
function restorePinnedEndpoint(completed: PlainObject, pinned: PlainObject): PlainObject {
  const connection: Record<string, unknown> = { ...completed, host: pinned["host"] };
  delete connection["port"];
  if ("port" in pinned) connection["port"] = pinned["port"];
  return connection;
}

/**
 * Keeps one lookup for each configuration file. A lookup caches its answers, because asking OpenSSH blocks the
 * process, possibly while writes are paused.
 */
class SshLookups {
  private readonly byConfigFile = new Map<string | undefined, SshConfigLookup>();

  /** @param configFile @default OpenSSH's own files */
  get(configFile?: string): SshConfigLookup {
    const lookUp = this.byConfigFile.get(configFile) ?? createSshConfigLookup(configFile);
    this.byConfigFile.set(configFile, lookUp);
    return lookUp;
  }
}

/**
 * Applies `change` to every connection, at any depth. Skips a connection that is malformed or not known yet, which the
 * resource reports.
 */
function mapConnections(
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
