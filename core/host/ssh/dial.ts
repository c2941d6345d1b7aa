/**
 * Opens an SSH connection: goes through the jump hosts, checks the host key, logs in.
 *
 * A host that does not answer is tried `dialErrorLimit` times, which `dial-policy.ts` chooses unless the user has. A wrong host
 * key or a refused login is never tried again, because that could lock the account, and other logins to that server share the refusal
 * (`first-login.ts`).
 *
 * There are two SSH clients: the library ssh2, and the system's OpenSSH for logins that ssh2 cannot do (`choose-client.ts`). OpenSSH
 * handles jump hosts by itself. With ssh2, a jump host is dialled like any other host, so {@link dialWithSsh2} calls itself for it, and
 * each jump host gets retries of its own.
 */
import type { Duplex } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import type { Client } from "ssh2";
import { HostUnreachable } from "../../engine/errors";
import { LoginTooSlow, type Connection } from "../contract";
import { useSuitableClient } from "./choose-client";
import { getFirstSsh2Login, runAfterFirstOpenSshLogin } from "./first-login";
import { requireKeyNotRevoked } from "./host-key-errors";
import { getLoginQueue, openSshLoginQueue } from "./login-queue";
import { logInWithOpenSsh } from "./openssh/login";
import { CONNECT_TIMEOUT_SECONDS, logInWithSsh2 } from "./ssh2-login";
import { toSsh2Transport, type Ssh2Connection } from "./ssh2-transport";
import {
  ConnectFailed,
  formatAddress,
  LoginDropped,
  LoginTimedOut,
  toJumpHostContext,
  type DialContext,
  type SshTransport,
} from "./transport";

/** A dropped login shows that the server is up and busy, so this many do not count against `dialErrorLimit`. */
const MAX_DROPPED_LOGINS = 4;
/** The pause between two attempts doubles each time. */
const FIRST_RETRY_DELAY_MS = 250;
const MAX_RETRY_DELAY_MS = 5000;

/** Connects and logs in. Rejects with `LoginFailed` (host key) or {@link HostUnreachable}. */
export function dialSsh(connection: Connection, context: DialContext): Promise<SshTransport> {
  return useSuitableClient(connection, {
    withSsh2: async () => toSsh2Transport(await dialWithSsh2(connection, context)),
    withOpenSsh: (systemSsh) =>
      retryLogin(connection, context, () =>
        openSshLoginQueue.run(context, () =>
          runAfterFirstOpenSshLogin({ connection, systemSsh }, context, () =>
            logInWithOpenSsh(connection, systemSsh, context),
          ),
        ),
      ),
  });
}

/** Like {@link dialSsh}, but never falls back to OpenSSH. */
export function dialWithSsh2(connection: Connection, context: DialContext): Promise<Ssh2Connection> {
  const { proxy } = connection;
  if (!proxy) return retryLogin(connection, context, () => logInDirectly(connection, context));
  return retryLogin(connection, context, () => logInThroughJumpHost(connection, proxy, context));
}

async function retryLogin<Result>(
  connection: Connection,
  context: DialContext,
  logIn: () => Promise<Result>,
): Promise<Result> {
  requireKeyNotRevoked(connection, context);
  const maxCountedFailures = Math.max(1, connection.dialErrorLimit ?? 1);
  let countedFailures = 0;
  let excusedFailures = 0;
  for (let attempt = 1; ; attempt++) {
    try {
      return await logIn();
    } catch (error) {
      if (!(error instanceof ConnectFailed)) throw error;
      const isExcused = error instanceof LoginDropped && excusedFailures < MAX_DROPPED_LOGINS;
      if (isExcused) excusedFailures++;
      else countedFailures++;
      if (countedFailures >= maxCountedFailures || context.signal.aborted)
        throw createUnreachableError(connection, context, { attempts: attempt, failure: error });
    }
    const delayMs = Math.min(MAX_RETRY_DELAY_MS, FIRST_RETRY_DELAY_MS * 2 ** (attempt - 1));
    await delay(delayMs, undefined, { signal: context.signal }).catch(() => {});
  }
}

/** Logins wait in a queue, because sshd drops connections if too many log in at the same time. */
function logInInTurn(
  connection: Connection,
  context: DialContext,
  logIn: () => Promise<Client>,
): Promise<Client> {
  return getLoginQueue(connection).run(context, () =>
    getFirstSsh2Login(connection, context).run(context, logIn),
  );
}

async function logInDirectly(connection: Connection, context: DialContext): Promise<Ssh2Connection> {
  const client = await logInInTurn(connection, context, () => logInWithSsh2(connection, context));
  return { client, through: [] };
}

async function logInThroughJumpHost(
  connection: Connection,
  jumpHost: Connection,
  context: DialContext,
): Promise<Ssh2Connection> {
  const jump = await dialWithSsh2(
    { ...jumpHost, dialErrorLimit: jumpHost.dialErrorLimit ?? connection.dialErrorLimit },
    toJumpHostContext(context),
  );
  // `through` has the jump host's own jump hosts.
  const jumpClients = [jump.client, ...jump.through];
  // A jump host may drop its connection while this login waits in the queue. Without a listener, that would end our process.
  for (const client of jumpClients) client.on("error", () => {});
  try {
    const logIn = async () => logInWithSsh2(connection, context, await openTunnel(jump.client, connection));
    return { client: await logInInTurn(connection, context, logIn), through: [...jump.through, jump.client] };
  } catch (error) {
    for (const client of jumpClients) client.destroy();
    throw error;
  }
}

/** Opens a connection from a jump host to the host behind it. */
export function openTunnel(jump: Client, connection: Connection): Promise<Duplex> {
  return new Promise((resolve, reject) => {
    const seconds = connection.perDialTimeout ?? CONNECT_TIMEOUT_SECONDS;
    const rejectOnTimeout = () =>
      reject(new ConnectFailed(`the jump host did not connect to it within ${seconds} s`));
    const timer = setTimeout(rejectOnTimeout, seconds * 1000);
    const rejectWith = ({ message }: Error) => {
      clearTimeout(timer);
      reject(new ConnectFailed(`the jump host says: ${message}`));
    };
    try {
      jump.forwardOut("127.0.0.1", 0, connection.host, connection.port ?? 22, (error, channel) => {
        if (error) return rejectWith(error);
        clearTimeout(timer);
        resolve(channel);
      });
    } catch (error) {
      // ssh2 throws if its connection has ended.
      rejectWith(error as Error);
    }
  });
}

function createUnreachableError(
  connection: Connection,
  { name, where }: DialContext,
  { attempts, failure }: { readonly attempts: number; readonly failure: ConnectFailed },
): HostUnreachable {
  const tries = attempts === 1 ? "" : ` after ${attempts} tries`;
  const ErrorClass = failure instanceof LoginTimedOut ? LoginTooSlow : HostUnreachable;
  const dropCauses =
    failure instanceof LoginDropped
      ? " sshd also drops connections while it is busy (MaxStartups), and for up to ten minutes after refused logins (PerSourcePenalties)."
      : "";
  return new ErrorClass(name, {
    code: "ssh-unreachable",
    failureCause: "unreachable",
    reason: `cannot connect over SSH to ${formatAddress(connection)}${tries}: ${failure.message}`,
    fix: `Check that the host is up and that its SSH port can be reached from here, or correct ${where}.${dropCauses}`,
  });
}
