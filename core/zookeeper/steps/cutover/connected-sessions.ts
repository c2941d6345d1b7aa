/**
 * Lists the sessions that are connected to an ensemble, and finds out which of them belong to the processes of declared
 * consumers. `keep-sessions.ts` decides from this which sessions survive the cutover.
 */
import { z } from "zod";
import { askEach, RETHROW_FAILED, selectUnconfirmed } from "../../../engine/ask";
import { getUnknownReason } from "../../../engine/fact";
import { getOppositeSide } from "../../../engine/operation";
import { listClientPorts } from "../../config/client-ports";
import {
  matchConnectionsToProcesses,
  scanHostsForClients,
  type ServerConnection,
} from "../../observation/client-processes";
import { selectConsumerClients, type ConsumerHost } from "../../observation/consumer-clients";
import { traceForwardedConnections } from "../../observation/proxy-connections";
import { parseCons } from "../../protocol/four-letter-words";
import type { Ensemble, Server } from "../../server/ensemble";
import { nameParam, zxidParam } from "../definition/define-step";
import type { RuntimeContext } from "../definition/runtime";

export const consumerSessionSchema = z.object({
  /** The session id in decimal, like all session ids in this file. */
  session: zxidParam,
  consumer: nameParam,
  host: nameParam,
  pid: z.int().positive(),
  /** The process's name and user, used only for comparison. */
  program: z.string(),
});

/** A session that belongs to a consumer's process. */
export type ConsumerSession = z.output<typeof consumerSessionSchema>;

export interface SessionConnection extends ServerConnection {
  readonly session: string;
}

/**
 * Sends `cons` to every server. ZooKeeper 3.5 and later deny the command by default.
 * @returns the connections that have a session, and the names of the servers that did not answer
 */
export async function listSessions({
  servers,
}: Ensemble): Promise<{ clients: SessionConnection[]; silent: string[] }> {
  const answers = await askEach(servers, (server) => server.sendFourLetterWord("cons"), RETHROW_FAILED);
  const clients = answers.flatMap(([server, cons]) => {
    if (cons.state !== "known" || cons.value.kind !== "answered") return [];
    return parseSessionConnections(server, cons.value.text);
  });
  const silent = selectUnconfirmed(answers, ({ kind }) => kind === "answered").map(({ name }) => name);
  return { clients, silent };
}

/** Returns a preview line for each server whose clients would lose their sessions. */
export async function formatSessionLossWarnings(ensemble: Ensemble): Promise<string[]> {
  const { silent } = await listSessions(ensemble);
  return silent.map(
    (server) => `sessions of the clients of ${server}: it does not answer cons (4lw.commands.whitelist)`,
  );
}

/** Finds the sessions whose sockets belong to the consumers' processes. */
export async function findConsumerSessions(
  runtime: RuntimeContext,
  { ensemble, log }: { readonly ensemble: Ensemble; readonly log: (line: string) => void },
  clients: readonly SessionConnection[],
): Promise<ConsumerSession[]> {
  const consumerHosts = listQueriedHosts(runtime);
  const hosts = consumerHosts.map(({ host }) => runtime.host(host));
  // If the other ensemble's hosts proxy their client port to this one, `cons` shows a proxy's address instead of the
  // client's. Such connections are traced back through those hosts.
  const isForwardedTo = ensemble.mayForward && hosts.length > 0;
  const forwarders = isForwardedTo ? runtime.ensemble(getOppositeSide(ensemble.side)).servers : [];
  const [scans, traced] = await Promise.all([
    scanHostsForClients(hosts, listDialledPorts(runtime, ensemble)),
    traceForwardedConnections(clients, forwarders),
  ]);
  for (const { host, programs } of scans) {
    const failure = programs ? getUnknownReason(programs) : "no answer";
    if (failure) log(`${host}: found ${failure}, so its consumers' old sessions are left to expire`);
  }

  const identified = matchConnectionsToProcesses(traced, scans);
  return consumerHosts.flatMap((consumerHost) =>
    selectConsumerClients(runtime, consumerHost, identified).map(
      ({ session, program: { pid, name, user } }) => ({
        session,
        consumer: consumerHost.consumer,
        host: consumerHost.host,
        pid,
        program: `${name} ${user}`,
      }),
    ),
  );
}

/** Leaves out the consumers' hosts that were found down, because paused writers must not wait for another attempt to dial them. */
export function listQueriedHosts(runtime: RuntimeContext): ConsumerHost[] {
  return runtime.consumerHosts().filter(({ host }) => !runtime.state.downHosts.has(host));
}

/** A connection is described from the server's end: `own` is the server, and `peer` is the client. */
function parseSessionConnections(server: Server, cons: string): SessionConnection[] {
  return parseCons(cons)
    .filter(({ sessionId }) => sessionId)
    .map(({ sessionId, address, port }) => ({
      session: `${sessionId}`,
      server: server.name,
      own: { address: server.address },
      peer: { address, port },
    }));
}

/**
 * Lists the ports that consumers may have dialled. A forwarded consumer connects to the ports of the other ensemble.
 */
function listDialledPorts(runtime: RuntimeContext, ensemble: Ensemble): number[] {
  const ensembles = ensemble.mayForward
    ? [runtime.ensemble("source"), runtime.ensemble("target")]
    : [ensemble];
  return [...new Set(ensembles.flatMap(listClientPorts))];
}
