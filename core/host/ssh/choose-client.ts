/** Chooses between ssh2, which is the default, and the system's OpenSSH client. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { Connection, SystemSsh } from "../contract";
import { findAgentSocket } from "./auth-methods";
import { getFirstSsh2Login, identifyLogin, isRefusedLogin } from "./first-login";
import { JumpHostRefused } from "./transport";

/**
 * The client that has succeeded after the other was refused, by the login to a host or a jump host. It goes first from then on,
 * because more failed attempts could get this machine banned.
 */
const provenClients = new Map<string, ClientName>();

type ClientName = "ssh2" | "openssh";

export interface ClientAttempts<Result> {
  withSsh2(): Promise<Result>;
  withOpenSsh(systemSsh: SystemSsh): Promise<Result>;
}

/** Uses OpenSSH if the operator's configuration requires it. Otherwise each client is the other's fallback after a refusal. */
export async function useSuitableClient<Result>(
  connection: Connection,
  attempts: ClientAttempts<Result>,
): Promise<Result> {
  const systemSsh = connection.systemSsh?.();
  if (!systemSsh) return attempts.withSsh2();
  if (systemSsh.isRequired) return attempts.withOpenSsh(systemSsh);
  const use = (client: ClientName) =>
    client === "ssh2" ? attempts.withSsh2() : attempts.withOpenSsh(systemSsh);

  const first = await chooseFirstClient(connection);
  try {
    return await use(first);
  } catch (refusal) {
    if (!isRefusedLogin(refusal)) throw refusal;
    const refusingHop = findRefusingHop(connection, refusal);
    const second = first === "ssh2" ? "openssh" : "ssh2";
    const result = await use(second).catch((error: unknown) => {
      // If both are refused, what `ssh` has said is reported, because the operator can reproduce that.
      throw first === "openssh" && isRefusedLogin(error) ? refusal : error;
    });
    provenClients.set(identifyLogin(refusingHop), second);
    return result;
  }
}

async function chooseFirstClient(connection: Connection): Promise<ClientName> {
  const hops = [connection, ...listJumpHosts(connection)];
  const proven = hops.map((hop) => provenClients.get(identifyLogin(hop))).find(Boolean);
  if (proven) return proven;
  const certificateChecks = await Promise.all(hops.map(hasCertificateInAgent));
  return certificateChecks.includes(true) ? "openssh" : "ssh2";
}

function findRefusingHop(connection: Connection, refusal: unknown): Connection {
  if (refusal instanceof JumpHostRefused) return connection.proxy ?? connection;
  const hasRefusedSsh2 = (hop: Connection) => getFirstSsh2Login(hop, { isJumpHost: true }).isRefused;
  return listJumpHosts(connection).find(hasRefusedSsh2) ?? connection;
}

function listJumpHosts({ proxy }: Connection): Connection[] {
  return proxy ? [proxy, ...listJumpHosts(proxy)] : [];
}

const AGENT_TIMEOUT_MS = 2_000;
const certificateChecksBySocket = new Map<string, Promise<boolean>>();

/** ssh2 cannot offer a certificate. Finding that out from a refusal would add to our penalty with every command. */
async function hasCertificateInAgent(connection: Connection): Promise<boolean> {
  const socket = findAgentSocket(connection);
  if (socket === undefined) return false;
  const options = { env: { ...process.env, SSH_AUTH_SOCK: socket }, timeout: AGENT_TIMEOUT_MS };
  return certificateChecksBySocket.getOrInsertComputed(socket, () =>
    promisify(execFile)("ssh-add", ["-L"], options).then(
      ({ stdout }) => /^\S+-cert-v01@openssh\.com /m.test(stdout),
      // The agent is empty or broken, which the login reports if it matters.
      () => false,
    ),
  );
}
