/**
 * Observes whether a ClickHouse server has reconnected to the destination, for the step in `reconnect.ts`.
 *
 * A server may use several ZooKeeper ensembles, a main one and auxiliary ones, and has at most one session with each.
 * Ensembles that have nothing to do with the migration are ignored. The server has reconnected if all of this holds:
 *
 * 1. No ensemble in its loaded configuration names a server of `from`, to which ClickHouse might otherwise return.
 * 2. Every session that concerns the migration is with a server of `to`.
 * 3. The server uses `to` at all, according to its configuration or to a session. The configuration alone suffices,
 *    because ClickHouse connects to an auxiliary ensemble only when it first needs that ensemble.
 *
 * Old versions do not report their sessions. For them, the TCP connections of the process replace rules 2 and 3.
 */
import { Refusal } from "../../../engine/errors";
import type { Observation } from "../../../engine/step";
import type { NamedSides } from "../../../journal/named-sides";
import { namesEitherSide, observeEnsembleConnections } from "../../connections";
import { observeUnlessDown } from "../../down-hosts";
import { createNodeClassifier, formatNodes, type Node } from "../config-file";
import { readLoadedConfig, readZooKeeperSessions, toElementPath, type Session } from "../loaded-config";
import type { ClickHouseServer } from "../query";
import { isClickHouse } from "../recognize";
import { toClickHouseServer } from "../server";
import type { Context } from "./define";

interface EnsembleNodes {
  /** ClickHouse's name for the ensemble. */
  readonly name: string;
  /** Addresses of ZooKeeper servers, which ClickHouse calls nodes. */
  readonly nodes: readonly Node[];
}

/** Adds `isFrom` and `isTo`: whether any of the nodes is a server of `from`, or of `to`. */
type ClassifiedEnsemble = EnsembleNodes & NamedSides;

/**
 * A server that does not answer counts as not reconnected.
 * @throws HostUnreachable if its host is down
 */
export function observeReconnected(context: Context): Promise<Observation<never>> {
  return observeUnlessDown(context.host, () => observeConfigAndSessions(context));
}

async function observeConfigAndSessions(context: Context): Promise<Observation<never>> {
  const server = toClickHouseServer(context);

  // Rule 1 comes first, because the query for the sessions would block while the server tries to reach `from`.
  const configured = await classifyEnsembles(context, await readConfiguredEnsembles(server));
  const stale = configured.find(({ isFrom }) => isFrom);
  if (stale)
    return {
      done: false,
      found: `it has loaded ${formatNodes(stale.nodes)} as ${toElementPath(stale.name)}`,
    };

  const sessions = await readZooKeeperSessions(server);
  if (!sessions) return observeTcpConnections(context);
  const connected = await classifyEnsembles(context, sessions.map(toConnectedEnsemble));
  return judgeSessions(configured, connected);
}

/**
 * Returns no ensembles if the loaded configuration is unreadable. A migration is refused earlier in that case, and a
 * rollback relies on the sessions alone.
 */
async function readConfiguredEnsembles(server: ClickHouseServer): Promise<EnsembleNodes[]> {
  try {
    const { ensembles } = await readLoadedConfig(server);
    return [...ensembles].map(([name, nodes]) => ({ name, nodes }));
  } catch (error) {
    if (error instanceof Refusal) return [];
    throw error;
  }
}

function toConnectedEnsemble({ ensemble, node }: Session): EnsembleNodes {
  return { name: ensemble, nodes: [node] };
}

async function classifyEnsembles(
  context: Context,
  ensembles: readonly EnsembleNodes[],
): Promise<ClassifiedEnsemble[]> {
  // The classifier is given all nodes in advance, so that it can resolve their names on the host in one request.
  const allNodes = ensembles.flatMap(({ nodes }) => nodes);
  const classifyNodes = await createNodeClassifier(context.host, context, allNodes);
  return ensembles.map((ensemble) => ({ ...ensemble, ...classifyNodes(ensemble.nodes) }));
}

async function observeTcpConnections(context: Context): Promise<Observation<never>> {
  const { done, found } = await observeEnsembleConnections(context.host, context, {
    kind: "programs",
    select: (programs) => programs.filter(isClickHouse),
  });
  return { done, found };
}

/**
 * Applies rules 2 and 3. A session concerns the migration if its node belongs to either side, or if its ensemble is now
 * configured with the nodes of `to`.
 * @param configured each ensemble with all its configured nodes
 * @param connected each ensemble that has a session, with only the node of that session
 */
function judgeSessions(
  configured: readonly ClassifiedEnsemble[],
  connected: readonly ClassifiedEnsemble[],
): Observation<never> {
  const repointedNames = configured.filter(({ isTo }) => isTo).map(({ name }) => name);
  const migrationSessions = connected.filter(
    (session) => namesEitherSide(session) || repointedNames.includes(session.name),
  );
  const areAllOnDestination = migrationSessions.every(({ isTo }) => isTo);
  const usesMigratedEnsemble = repointedNames.length > 0 || migrationSessions.length > 0;
  const connectedNodes = migrationSessions.flatMap(({ nodes }) => nodes);
  return {
    done: areAllOnDestination && usesMigratedEnsemble,
    found: `connected to ${formatNodes(connectedNodes) || "no server of the migration"}`,
  };
}
