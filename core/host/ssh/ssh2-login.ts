/** One attempt to log in with the library ssh2. `dial.ts` adds jump hosts and retries. */
import type { Duplex } from "node:stream";
import { Client } from "ssh2";
import { shell } from "../../engine/commands";
import { HostUnreachable } from "../../engine/errors";
import type { Connection } from "../contract";
import { findAgentSocket, listAuthMethods } from "./auth-methods";
import { parseHostKey } from "./host-key";
import { createHostKeyError } from "./host-key-errors";
import { buildLoginConfig } from "./login";
import {
  ConnectFailed,
  createLoginRefusedError,
  formatAddress,
  LoginDropped,
  LoginTimedOut,
  type DialContext,
} from "./transport";

/**
 * How long a host may leave a connection request unanswered, unless `perDialTimeout` is set. It covers three retransmissions
 * of the SYN, or the fallback to a second DNS server. A host that has accepted the connection gets longer for the login.
 */
export const CONNECT_TIMEOUT_SECONDS = 8;

/** What has happened during a login. ssh2's final error does not tell. */
interface LoginProgress {
  /** Whether the server has presented a host key. */
  hasServerAnswered: boolean;
  /** That key, if it was not the expected one. */
  rejectedKey?: Buffer;
  agentError?: Error;
}

type Ssh2Error = NodeJS.ErrnoException & { readonly level?: string };

/**
 * Connects, checks the host key, and logs in.
 * @param tunnel a connection to the host through a jump host. @default ssh2 connects by itself
 * @throws ConnectFailed if another attempt may succeed
 */
export function logInWithSsh2(
  connection: Connection,
  context: DialContext,
  tunnel?: Duplex,
): Promise<Client> {
  const client = new Client();
  const progress: LoginProgress = { hasServerAnswered: false };
  return new Promise<Client>((resolve, reject) => {
    const fail = (error: Error) => {
      // ssh2 reports a lost connection more than once. Without a listener, the second report would end the process.
      client.removeAllListeners().on("error", () => {});
      clearTimeout(connectTimer);
      context.signal.removeEventListener("abort", failOnAbort);
      client.destroy();
      reject(error);
    };
    const failOnAbort = () => fail(new ConnectFailed("the host was closed in the meantime"));
    context.signal.addEventListener("abort", failOnAbort);
    const seconds = connection.perDialTimeout ?? CONNECT_TIMEOUT_SECONDS;
    const failOnSilence = () => fail(new ConnectFailed(`no answer within ${seconds} s`));
    const connectTimer = tunnel ? undefined : setTimeout(failOnSilence, seconds * 1000);

    client.on("connect", () => {
      clearTimeout(connectTimer);
      // Disable Nagle's algorithm, which would delay some of the handshake's small packets by 40 ms.
      client.setNoDelay(true);
    });
    client.on("ready", () => {
      client.removeAllListeners("error").removeAllListeners("close");
      context.signal.removeEventListener("abort", failOnAbort);
      resolve(client);
    });
    client.on("error", (error: Ssh2Error) => {
      // Only remember an agent's error, because ssh2 continues with the next login method.
      if (error.level === "agent" && !progress.rejectedKey) progress.agentError = error;
      else fail(explainFailure(error, progress, { connection, context }));
    });
    client.on("close", () => fail(new ConnectFailed("the connection was closed before the login")));
    answerPasswordPrompts(client, connection);

    client.connect({
      ...buildLoginConfig(connection, context.deadAfterMs),
      sock: tunnel,
      hostVerifier: (key: Buffer) => {
        progress.hasServerAnswered = true;
        if (isKeyAccepted(connection, key)) return true;
        progress.rejectedKey = key;
        return false;
      },
    });
  });
}

/** A prompt whose answer is hidden gets the password, and any other an empty answer. */
function answerPasswordPrompts(client: Client, { password = "" }: Connection): void {
  client.on("keyboard-interactive", (_name, _instructions, ...[, prompts, finish]) => {
    finish(prompts.map((prompt) => (prompt.echo ? "" : password)));
  });
}

/** A known host key must match, even with `insecureIgnoreHostKey`. */
function isKeyAccepted({ hostKey, insecureIgnoreHostKey = false }: Connection, key: Buffer): boolean {
  const expected = hostKey === undefined ? undefined : parseHostKey(hostKey);
  return expected ? expected.blob.equals(key) : insecureIgnoreHostKey;
}

function explainFailure(
  error: Ssh2Error,
  { hasServerAnswered, rejectedKey, agentError }: LoginProgress,
  { connection, context }: { readonly connection: Connection; readonly context: DialContext },
): Error {
  if (rejectedKey) return createHostKeyError(connection, context, rejectedKey);
  if (error.level === "handshake") return createAlgorithmError(connection, context, error);
  if (isDroppedLogin(error)) return new LoginDropped(error.message);
  if (error.level === "client-timeout" && hasServerAnswered)
    return new LoginTimedOut("the server answers, but the login took too long");
  if (!isLoginRefusal(error)) return new ConnectFailed(error.message);
  if (agentError) return createAgentError(connection, context, agentError);
  const methods = listAuthMethods(connection).map(({ description }) => description);
  return createLoginRefusedError(connection, context, `tried ${methods.join(", ")}`);
}

/** ssh2 gives a connection that ends before the server's first line the level `protocol`. */
function isDroppedLogin({ level, code }: Ssh2Error): boolean {
  return level === "protocol" || code === "ECONNRESET";
}

/** After MaxAuthTries keys, sshd disconnects instead of refusing the next key. */
function isLoginRefusal({ level, message }: Ssh2Error): boolean {
  return level === "client-authentication" || message.includes("Too many authentication failures");
}

function createAlgorithmError(connection: Connection, { name }: DialContext, error: Error): HostUnreachable {
  return new HostUnreachable(name, {
    code: "ssh-no-common-algorithm",
    failureCause: "login",
    reason: `${formatAddress(connection)} and this program have no SSH algorithm in common: ${error.message}`,
    fix: "Look at KexAlgorithms, Ciphers and HostKeyAlgorithms in its sshd_config.",
  });
}

function createAgentError(
  connection: Connection,
  { name, where }: DialContext,
  error: Error,
): HostUnreachable {
  return new HostUnreachable(name, {
    code: "ssh-agent-failed",
    failureCause: "login",
    reason: `the SSH agent at ${findAgentSocket(connection)} failed: ${error.message}`,
    fix: `Try \`${shell`SSH_AUTH_SOCK=${findAgentSocket(connection) ?? ""} ssh-add -l`}\`, or set ${where}.privateKey instead.`,
  });
}
