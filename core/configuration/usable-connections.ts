/**
 * Adds the current operator's login to the _portable_ connections that Pulumi stores (`connection-forms.ts`), which makes them
 * _usable_. The provider does this on the machine where it runs:
 *
 *     portable   { host: 192.0.2.11, hostKey: …, openssh: { destination: zk1, shared: {…} } }
 *     usable     { host: 192.0.2.11, hostKey: …, user: alice, privateKeyFile: …, proxy: {…} }
 *
 * The login comes from the operator's OpenSSH configuration for `zk1`. The address and the port stay as they were stored, so that
 * a different ~/.ssh/config cannot redirect the command to another machine.
 */
import { isMap } from "../arguments/schema-lookup";
import { MigrationError } from "../engine/errors";
import {
  mapConnections,
  type LoginHints,
  type PortableConnection,
  type UsableConnection,
} from "./connection-forms";
import { ConnectionResolver, type PlainObject } from "./connections";
import type { SshConfigLookup } from "./openssh";
import { isPlainWord } from "./ssh-entry";
import { SshLookups } from "./ssh-lookups";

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

/** The stack's `ssh.configFile` is among the shared settings of every portable connection, so any of them will do. */
function findConfigFile(value: unknown): string | undefined {
  if (!isMap(value)) return undefined;
  const hints = value["openssh"];
  if (isMap(hints) && isMap(hints["shared"])) return hints["shared"]["configFile"] as string | undefined;
  return Object.values(value).map(findConfigFile).find(Boolean);
}

function toUsableConnection(
  portable: PortableConnection,
  lookups: SshLookups,
  configFile: string | undefined,
): UsableConnection {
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

function addLogin(portable: PortableConnection, lookUp: SshConfigLookup): UsableConnection {
  const { openssh: _hints, ...stored } = portable;
  const { destination, shared } = getLoginHints(portable);
  // `configFile` is not a setting of a connection. It selects the lookup, which the caller has already done.
  const { configFile: _configFile, ...sharedLogin } = shared;

  // ~/.ssh/config may know the host only by the name that the user has written, so the login is looked up by that name.
  const underWrittenName = { ...stored, host: destination };
  const { connection } = new ConnectionResolver(lookUp, sharedLogin).complete(
    UNREPORTED_PATH,
    underWrittenName,
  );
  return withStoredEndpoint(connection as PlainObject, stored);
}

/** The resolver labels its problems with a path. Making the connection portable has reported them, and a login refuses a key that was revoked since. */
const UNREPORTED_PATH = "";

/** A connection without `openssh` was stored exactly as it was written, and so still has its written name. */
function getLoginHints({ openssh, host }: PortableConnection): LoginHints {
  return openssh ?? { destination: host as string, shared: {} };
}

/** Replaces the address and the port that OpenSSH has just supplied. A stored connection without a port uses the default port. */
function withStoredEndpoint(completed: PlainObject, stored: PlainObject): UsableConnection {
  const { port: _configuredPort, ...login } = completed;
  const connection = { ...login, host: stored["host"] };
  return "port" in stored ? { ...connection, port: stored["port"] } : connection;
}
