/**
 * The methods to log in to a host, in the order in which they are tried.
 *
 * If the arguments name a method, only that one is used. If they name none, or only a key file, we also try the user's
 * SSH agent, as `ssh` does. The key may have a passphrase, and the agent may already have the key unlocked.
 */
import { readFileSync } from "node:fs";
import { utils, type AuthenticationType, type ParsedKey, type PublicKeyAuthMethod } from "ssh2";
import type { Connection } from "../contract";
import { localPath } from "../local-path";

export interface WayIn {
  /** The method's name in messages. */
  readonly said: string;
  /** For ssh2: a name (the details are in its configuration), or an object. */
  readonly method: AuthenticationType | PublicKeyAuthMethod;
}

/** The keys that `ssh` tries by default. */
const USUAL_KEY_FILES = ["~/.ssh/id_ed25519", "~/.ssh/id_ecdsa", "~/.ssh/id_rsa"];

/** The method "none" is left out: it would cost a round trip. */
export function waysIn(connection: Connection): WayIn[] {
  const agent = agentOf(connection);
  return [
    ...byKey("publickey", connection.privateKey, connection),
    ...keyFilesOf(connection).flatMap((file) => byKey(file, readKey(file), connection)),
    ...(agent === undefined ? [] : [byName("agent")]),
    ...(connection.password === undefined ? [] : [byName("password"), byName("keyboard-interactive")]),
  ];
}

/**
 * Selects a single set of credentials, for an SSH client that tries only one source of keys, reads no key files, and
 * rejects a passphrase for an unencrypted key. The order of preference is a key from the arguments, the agent, and the
 * default key files.
 */
export function oneLogin(
  connection: Connection,
): Pick<Connection, "password" | "privateKey" | "privateKeyPassword" | "agentSocketPath"> {
  const { password, privateKeyFile, privateKeyPassword } = connection;
  const leavesToAgent = privateKeyFile === undefined && agentOf(connection) !== undefined;
  const privateKey = [
    connection.privateKey,
    ...(leavesToAgent ? [] : keyFilesOf(connection).map(readKey)),
  ].find((text) => text !== undefined && checkKey(text, privateKeyPassword) === undefined);
  const isLocked = privateKey !== undefined && checkKey(privateKey, undefined) !== undefined;
  return {
    password,
    privateKey,
    privateKeyPassword: isLocked ? privateKeyPassword : undefined,
    // The path of the login agent's socket differs in each session, so the client has to read it from its environment.
    agentSocketPath:
      connection.agentSocketPath === "SSH_AUTH_SOCK"
        ? undefined
        : connection.agentSocketPath && agentOf(connection),
  };
}

/** Socket of the agent to use. */
export function agentOf(connection: Connection): string | undefined {
  const { agentSocketPath } = connection;
  const isOfLogin = agentSocketPath === "SSH_AUTH_SOCK" || !namesOther(connection);
  return isOfLogin
    ? process.env["SSH_AUTH_SOCK"]
    : agentSocketPath?.replace(/^~\/.*/, (path) => localPath(path));
}

function keyFilesOf(connection: Connection): readonly string[] {
  if (connection.privateKeyFile !== undefined) return [connection.privateKeyFile];
  return namesOther(connection) ? [] : USUAL_KEY_FILES;
}

/** Whether the arguments name a method other than a key file. */
function namesOther({ privateKey, agentSocketPath, password }: Connection): boolean {
  return [privateKey, agentSocketPath, password].some((one) => one !== undefined);
}

/** Returns an empty list if the key is missing or unreadable. */
function byKey(said: string, text: string | undefined, connection: Connection): WayIn[] {
  if (text === undefined) return [];
  const key = openKey(text, connection.privateKeyPassword);
  if (key instanceof Error || !key?.isPrivateKey()) return [];
  return [{ said, method: { type: "publickey", username: connection.user ?? "root", key } }];
}

/** Returns undefined if the file cannot be read. */
export function readKey(file: string): string | undefined {
  try {
    return readFileSync(localPath(file), "utf8");
  } catch {
    return undefined;
  }
}

/** Returns undefined for a private key. For any other text, says what it is, without quoting any of it. */
export function checkKey(text: string, passphrase: string | undefined): string | undefined {
  const key = openKey(text, passphrase);
  if (key instanceof Error) return `text that cannot be read: ${key.message}`;
  return key?.isPrivateKey() ? undefined : "a public key";
}

/** Parsed keys, by text and passphrase. */
const opened = new Map<string, ParsedKey | Error | undefined>();

/**
 * Opens each key only once. Decrypting is slow on purpose (bcrypt, see `-a` in ssh-keygen's manual), and this process
 * can do nothing else in the meantime. Every operation needs the key for every host, also while writes are paused.
 * @returns undefined for a key file that holds no key
 */
function openKey(text: string, passphrase: string | undefined): ParsedKey | Error | undefined {
  const id = JSON.stringify([text, passphrase]);
  if (!opened.has(id)) opened.set(id, [utils.parseKey(text, passphrase)].flat()[0]);
  return opened.get(id);
}

function byName(method: AuthenticationType): WayIn {
  return { said: method, method };
}
