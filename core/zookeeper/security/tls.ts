/**
 * Speaks TLS to a server, with the server's own certificate as the client's. So nobody has to make one for us.
 *
 * The server's certificate is not checked. The connection begins on its own host, whose SSH key we have checked.
 */
import type { Duplex } from "node:stream";
import { connect, createSecureContext, type SecureContext } from "node:tls";
import { Refusal, textOf } from "../../engine/errors";
import type { Host } from "../../host/contract";
import type { ServerPort } from "../discovery/process";
import { configuredAt } from "./credentials";
import { readIdentity, type Configured, type TlsPrefix } from "./stores";

/** A handshake that fails is an error of the connection that is returned. */
export async function startTls(socket: Duplex, server: Configured, prefix: TlsPrefix): Promise<Duplex> {
  return over(socket, contextOf(server, prefix));
}

/** For as long as an operation has that host. A host may have a server of each ensemble. */
const contexts = new WeakMap<Host, Map<number, SecureContext>>();

/** The same on the client port. If the server has ended meanwhile, the connection is returned as it is. */
export async function startClientTls(socket: Duplex, server: ServerPort): Promise<Duplex> {
  const known = contexts.get(server.host) ?? new Map<number, SecureContext>();
  contexts.set(server.host, known);
  const read = async () => {
    const running = await configuredAt(server);
    if (running) known.set(server.port, await contextOf(running, "ssl"));
    return known.get(server.port);
  };
  return over(socket, Promise.resolve(known.get(server.port) ?? read()));
}

async function over(socket: Duplex, context: Promise<SecureContext | undefined>): Promise<Duplex> {
  socket.on("error", () => {});
  const secureContext = await context.catch((error: unknown) => {
    socket.destroy();
    throw error;
  });
  if (!secureContext || socket.destroyed) return socket;
  return connect({ socket, secureContext, rejectUnauthorized: false }).on("error", () => {});
}

async function contextOf(server: Configured, prefix: TlsPrefix): Promise<SecureContext> {
  const identity = await readIdentity(server, prefix);
  try {
    return createSecureContext(identity);
  } catch (error) {
    throw new Refusal([
      {
        code: "tls-key-unusable",
        where: server.host.name,
        found: `a key in ${prefix}.keyStore.location that Node cannot use: ${textOf(error)}`,
        expected: "one with which we can connect to this server",
        fix: "Convert the store to PEM, or update the host's Java: an old keytool exports with RC2.",
      },
    ]);
  }
}
