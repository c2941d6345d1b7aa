/**
 * Finds out before a migration whether a running ClickHouse server really is connected to the source. Its files do not prove
 * that, because they may have changed since it started. Newer versions list their ZooKeeper sessions in a system table. For
 * older versions, the sockets of the host are read instead.
 */
import { observeEnsembleConnections } from "../connections";
import type { ConsumerContext } from "../driver";
import type { ClickHouseArgs } from "./args";
import { createNodeClassifier } from "./config-file";
import { MAIN_ENSEMBLE, readZooKeeperSessions, type Session } from "./loaded-config";
import { query, QueryFailed, type ClickHouseServer } from "./query";
import type { ServerSetup } from "./server-setup";

export type SourceConnection =
  /** The server has listed its sessions, one for each ensemble that it has used. */
  | { readonly kind: "sessions"; readonly sessions: readonly LocatedSession[] }
  /** The server lists no sessions, but its host has a connection to the source. */
  | { readonly kind: "socket found" }
  /** `finding` is a sentence for the refusal. */
  | { readonly kind: "not connected"; readonly finding: string }
  | { readonly kind: "not checked" };

export interface LocatedSession extends Session {
  readonly isOnSource: boolean;
}

/** The context of a migration, whose `from` is the source. */
type Context = ConsumerContext<ClickHouseArgs>;

export async function observeSourceConnection(
  server: ClickHouseServer,
  setup: ServerSetup,
  context: Context,
): Promise<SourceConnection> {
  try {
    const sessions = await readZooKeeperSessions(server);
    if (sessions) return await locateSessions(server, sessions, context);
    return await observeSockets(server, setup, context);
  } catch (error) {
    // Each query here needs the main ensemble, and fails without a session. A missing grant says nothing about that.
    const showsMissingSession = error instanceof QueryFailed && !error.is("ACCESS_DENIED");
    if (!showsMissingSession) throw error;
    return {
      kind: "not connected",
      finding: `ClickHouse has no session with its main ensemble: ${error.reason}`,
    };
  }
}

async function locateSessions(
  { host }: ClickHouseServer,
  sessions: readonly Session[],
  context: Context,
): Promise<SourceConnection> {
  const nodes = sessions.map(({ node }) => node);
  const classifyNodes = await createNodeClassifier(host, context, nodes);
  const located = sessions.map((session) => ({
    ...session,
    isOnSource: classifyNodes([session.node]).isFrom,
  }));
  return { kind: "sessions", sessions: located };
}

async function observeSockets(
  server: ClickHouseServer,
  { moving }: ServerSetup,
  context: Context,
): Promise<SourceConnection> {
  // A server without replicated tables connects to ZooKeeper lazily, so this query forces a connection. It can reach only
  // the main ensemble. If only auxiliary ensembles move, a missing socket would therefore prove nothing.
  if (!moving.includes(MAIN_ENSEMBLE)) return { kind: "not checked" };
  await query(server, "SELECT count() FROM system.zookeeper WHERE path = '/'");

  const { isFrom, found } = await observeEnsembleConnections(server.host, context);
  if (isFrom) return { kind: "socket found" };
  // For example, "ClickHouse is connected to no ZooKeeper server of the migration".
  return { kind: "not connected", finding: `ClickHouse is ${found} of the migration` };
}
