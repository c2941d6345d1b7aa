/** Logs in with the system's OpenSSH client, for the logins that ssh2 lacks: certificates, ProxyCommand, GSSAPI. */
import { existsSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import type { Connection, SystemSsh } from "../../contract";
import { Deadline, formatMs } from "../../deadline";
import { parseHostKey } from "../host-key";
import { createHostKeyError } from "../host-key-errors";
import {
  ConnectFailed,
  createJumpHostRefusedError,
  createLoginRefusedError,
  LoginDropped,
  type DialContext,
  type SshTransport,
} from "../transport";
import { MasterTransport } from "./master-transport";
import { HOST_KEY_ALIAS, SshProcess } from "./ssh-process";

/** `ssh` reports a completed login only by creating its control socket. */
const POLL_INTERVAL_MS = 10;

/** Failures that another attempt would only repeat, possibly until the account is locked. */
export const REFUSED_LOGIN_PATTERN =
  /Permission denied \(|Too many authentication failures|Host key verification failed|Unable to negotiate/;

/** The connection has ended before the host's first line. Newer releases of `ssh` print only the second form, for a proxy with UNKNOWN. */
const CLOSED_EARLY_PATTERN = /kex_exchange_identification: |^Connection closed by \S+ port \d+/m;

/** A busy sshd drops a connection at once. A ProxyCommand that gets no answer closes it too, but only after seconds. */
const MAX_DROP_DELAY_MS = 2_000;

/**
 * Makes one attempt to log in: starts `ssh` as a control master, and connects to its control socket.
 * @throws ConnectFailed if another attempt may succeed
 */
export async function logInWithOpenSsh(
  connection: Connection,
  systemSsh: SystemSsh,
  context: DialContext,
): Promise<SshTransport> {
  const deadline = createLoginDeadline(connection);
  const master = new SshProcess(connection, systemSsh, [
    // ssh disconnects one interval after the last unanswered probe.
    "ServerAliveInterval=1",
    `ServerAliveCountMax=${Math.max(1, Math.ceil(context.deadAfterMs / 1000) - 1)}`,
  ]);
  try {
    await pollWhileSshRuns(master, () => existsSync(master.controlPath), { deadline, context });
    const transport = new MasterTransport(master.controlPath, master);
    await pollWhileSshRuns(master, () => transport.isReady, { deadline, context });
    master.removeFiles();
    // Drop the host's banner, so that only later lines explain a lost connection.
    master.takeLastLines();
    return transport;
  } catch (error) {
    master.stop();
    // `ssh` calls our host by HOST_KEY_ALIAS. If its message lacks that name, the wrong key is that of a jump host.
    const hasWrongHostKey =
      master.output.includes("Host key verification failed") && master.output.includes(HOST_KEY_ALIAS);
    if (!hasWrongHostKey) throw explainFailure(master, { connection, context, deadline, error });
    const shown = parseHostKey(await fetchHostKeyWithOpenSsh(connection, systemSsh, context));
    throw createHostKeyError(connection, context, shown?.blob ?? Buffer.alloc(0));
  }
}

/** Returns the key that the host presents, or the key in its certificate. It logs in only to jump hosts. */
export async function fetchHostKeyWithOpenSsh(
  connection: Connection,
  systemSsh: SystemSsh,
  context: DialContext,
): Promise<string> {
  const unverified = { ...connection, hostKey: undefined, insecureIgnoreHostKey: true };
  const ssh = new SshProcess(unverified, systemSsh, ["PreferredAuthentications=none"]);
  const deadline = createLoginDeadline(connection);
  try {
    await pollWhileSshRuns(ssh, () => ssh.readAcceptedHostKey() !== undefined, { deadline, context });
    return ssh.readAcceptedHostKey() as string;
  } catch (error) {
    throw explainFailure(ssh, { connection, context, deadline, error });
  } finally {
    ssh.stop();
  }
}

function createLoginDeadline({ perDialTimeout = 15 }: Connection): Deadline {
  return new Deadline(perDialTimeout * 1000);
}

async function pollWhileSshRuns(
  ssh: SshProcess,
  isDone: () => boolean,
  { deadline, context }: { readonly deadline: Deadline; readonly context: DialContext },
): Promise<void> {
  while (!isDone()) {
    if (ssh.hasExited) throw new ConnectFailed("ssh has ended");
    if (context.signal.aborted) throw new ConnectFailed("the host was closed in the meantime");
    if (deadline.remaining() === 0) throw new ConnectFailed(`no login within ${formatMs(deadline.ms)}`);
    await delay(POLL_INTERVAL_MS);
  }
}

interface FailedAttempt {
  readonly connection: Connection;
  readonly context: DialContext;
  readonly deadline: Deadline;
  readonly error: unknown;
}

function wasDroppedByBusyServer({ output }: SshProcess, deadline: Deadline): boolean {
  // With `open failed`, a jump host could not connect to the host at all.
  const isClosedEarly = CLOSED_EARLY_PATTERN.test(output) && !output.includes("open failed");
  const elapsedMs = deadline.ms - deadline.remaining();
  return isClosedEarly && elapsedMs < MAX_DROP_DELAY_MS;
}

function explainFailure(ssh: SshProcess, { connection, context, deadline, error }: FailedAttempt): unknown {
  if (!(error instanceof ConnectFailed)) return error;
  const isRefused = REFUSED_LOGIN_PATTERN.test(ssh.output);
  const isDropped = wasDroppedByBusyServer(ssh, deadline);
  const isClosedEarly = CLOSED_EARLY_PATTERN.test(ssh.output);
  const printed = ssh.takeLastLines();
  // The host has said nothing, so the refusal comes from the `ssh` that was to connect to it.
  if (isRefused && isClosedEarly)
    return createJumpHostRefusedError(connection, context, `ssh says: ${printed}`);
  if (isRefused) return createLoginRefusedError(connection, context, `ssh says: ${printed}`);
  if (isDropped) return new LoginDropped(`${error.message}: ${printed}`);
  return printed === "" ? error : new ConnectFailed(`${error.message}: ${printed}`);
}
