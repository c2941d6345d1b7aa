/**
 * Opens an SSH connection: goes through the jump hosts, checks the host key, logs in.
 *
 * A host that does not answer is tried `dialErrorLimit` times, which `dial-policy.ts` chooses unless the user has. A wrong host
 * key or a refused login is never tried again, because that could lock the account.
 */
import type { Duplex } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import type { Client } from "ssh2";
import { HostUnreachable, LoginFailed } from "../../engine/errors";
import { LoginTooSlow, type Connection } from "../contract";
import { isDirectConnection, lookUpLocally } from "../local-lookup";
import { useSuitableClient } from "./choose-client";
import { getLoginQueue, openSshLoginQueue } from "./login-queue";
import { logInWithOpenSsh } from "./openssh/login";
import { CONNECT_TIMEOUT_SECONDS, logInWithSsh2 } from "./ssh2-login";
import { toSsh2Transport, type Ssh2Connection } from "./ssh2-transport";
import {
  ConnectFailed,
  formatAddress,
  LoginDropped,
  LoginTimedOut,
  type DialContext,
  type SshTransport,
} from "./transport";

/** A dropped login shows that the server is up and busy, so this many do not count against `dialErrorLimit`. */
const MAX_DROPPED_LOGINS = 4;
/** The pause between two attempts doubles each time. */
const FIRST_RETRY_DELAY_MS = 250;
const MAX_RETRY_DELAY_MS = 5000;

/** Connects and logs in. Rejects with {@link LoginFailed} (host key) or {@link HostUnreachable}. */
export function dialSsh(connection: Connection, context: DialContext): Promise<SshTransport> {
  return useSuitableClient(connection, {
    withSsh2: async () => toSsh2Transport(await dialWithSsh2(connection, context)),
    withOpenSsh: (systemSsh) =>
      retryLogin(connection, context, () =>
        openSshLoginQueue.run(context, () => logInWithOpenSsh(connection, systemSsh, context)),
      ),
  });
}

/** What a migration has recorded about a host that is declared by name, because operators may change DNS records later. */
export interface RecordedHost {
  /** The IP address that the name had at the first move. */
  readonly address: string;
  /** Whether the connection has a host key that no other declared machine has. */
  readonly hasUniqueKey: boolean;
}

/**
 * Connects to the machine that `connection.host` named at the first move, although the name may lead elsewhere by now.
 *
 * The recorded address is the safe choice, but this operator may have another view of the DNS than the one who recorded
 * it. So if the host key identifies the machine, the name is tried first, once. If that shows another key or gets no
 * answer, the recorded address is dialled.
 */
export async function dialRecordedHost(
  connection: Connection,
  { address, hasUniqueKey }: RecordedHost,
  context: DialContext,
): Promise<SshTransport> {
  const dialRecorded = () => dialSsh({ ...connection, host: address }, context);
  if (!hasUniqueKey) return dialRecorded();
  if (isDirectConnection(connection) && (await lookUpLocally(connection.host)).includes(address))
    return dialSsh(connection, context);
  try {
    return await dialSsh({ ...connection, dialErrorLimit: 1 }, context);
  } catch (error) {
    const hasWrongKey = error instanceof LoginFailed;
    const isUnreachable = error instanceof HostUnreachable && error.failureCause === "unreachable";
    // Another attempt after a refused login could lock the account.
    if (!hasWrongKey && !isUnreachable) throw error;
    return dialRecorded();
  }
}

/** Like {@link dialSsh}, but never falls back to OpenSSH. */
export function dialWithSsh2(connection: Connection, context: DialContext): Promise<Ssh2Connection> {
  return retryLogin(connection, context, () => dialOnce(connection, context));
}

async function retryLogin<Result>(
  connection: Connection,
  context: DialContext,
  logIn: () => Promise<Result>,
): Promise<Result> {
  const { dialErrorLimit = 1 } = connection;
  let droppedLogins = 0;
  for (let attempt = 1; ; attempt++) {
    try {
      return await logIn();
    } catch (error) {
      if (!(error instanceof ConnectFailed)) throw error;
      if (error instanceof LoginDropped && droppedLogins < MAX_DROPPED_LOGINS) droppedLogins++;
      const isLastAttempt = attempt - droppedLogins >= Math.max(1, dialErrorLimit);
      if (isLastAttempt || context.signal.aborted)
        throw createUnreachableError(connection, context, { attempts: attempt, failure: error });
    }
    const delayMs = Math.min(MAX_RETRY_DELAY_MS, FIRST_RETRY_DELAY_MS * 2 ** (attempt - 1));
    await delay(delayMs, undefined, { signal: context.signal }).catch(() => {});
  }
}

async function dialOnce(connection: Connection, context: DialContext): Promise<Ssh2Connection> {
  const { proxy, dialErrorLimit } = connection;
  const queue = getLoginQueue(connection);
  if (!proxy) {
    const client = await queue.run(context, () => logInWithSsh2(connection, context));
    return { client, through: [] };
  }

  const jump = await dialWithSsh2(
    { ...proxy, dialErrorLimit: proxy.dialErrorLimit ?? dialErrorLimit },
    { ...context, where: `${context.where}.proxy` },
  );
  // The jump host may drop the connection while this login waits in the queue.
  for (const client of [jump.client, ...jump.through]) client.on("error", () => {});
  try {
    const logIn = async () => logInWithSsh2(connection, context, await openTunnel(jump.client, connection));
    return { client: await queue.run(context, logIn), through: [...jump.through, jump.client] };
  } catch (error) {
    for (const client of [jump.client, ...jump.through]) client.destroy();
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
  return new ErrorClass(name, {
    code: "ssh-unreachable",
    failureCause: "unreachable",
    reason: `cannot connect over SSH to ${formatAddress(connection)}${tries}: ${failure.message}`,
    fix: `Check that the host is up and that its SSH port can be reached from here, or correct ${where}.`,
  });
}
