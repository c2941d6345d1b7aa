/**
 * Connects a ClickHouse server to the destination by restarting it with the user's command, for the step in `reconnect.ts`.
 * The server answers no queries meanwhile, so in a rolling change that step first waits for the server's *peers*, the other
 * replicas of its shard.
 */
import { MigrationError } from "../../../engine/errors";
import { STATUS_INTERVAL_MS } from "../../../engine/progress";
import type { Observation } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { Deadline } from "../../../host/deadline";
import { observeUnlessDown } from "../../down-hosts";
import { runServiceCommand, SERVICE_TIMEOUT_MS } from "../../service";
import { disconnect, query, type ClickHouseServer } from "../query";
import { toClickHouseServer } from "../server";
import type { Peers } from "../waves";
import type { Context } from "./define";
import { observeReconnected } from "./observe-reconnected";
import { awaitWritablePeers, requireLivePeer } from "./peers";
import { observeTables, type HealthContext } from "./table-health";

const CONNECT_TIMEOUT_MS = 120_000;

/** @throws MigrationError if the server works, and its peers cannot serve in its place */
export async function awaitPeersBeforeRestart(context: Context, peers: Peers): Promise<void> {
  // A health check skips the tables of the ensembles that its params name. These checks cover all tables.
  const healthContext: HealthContext = { ...context, params: {} };
  const ownHealth = await observeTables(healthContext);
  // A server whose own tables do not work is restarted regardless, because the restart may be what repairs it.
  if (ownHealth.state !== "writable") return;
  await awaitWritablePeers(healthContext, peers);
  await requireLivePeer(context, peers);
}

/**
 * Restarts the server, and gives it time to connect. If the server answers but has not connected to the destination, this
 * function still returns. The engine then observes the step once more, and fails it with what the server is connected to.
 * @returns when the server first answered after the restart
 * @throws MigrationError if the server does not answer
 */
export async function reconnectByRestart(context: Context): Promise<{ restartedAt: string }> {
  disconnect(context.host);
  await runServiceCommand(context.host, context.consumer.restart);
  await waitUntilResponding(context);
  const restartedAt = new Date().toISOString();

  const { done } = await waitFor(() => observeReconnected(context), { timeoutMs: CONNECT_TIMEOUT_MS });
  // The server may have crashed since it answered. The engine's error would then wrongly point to the connection.
  if (!done) await requireResponding(context);
  return { restartedAt };
}

/** Tells the operator regularly what the step is waiting for, so that a server that fails to start can be fixed meanwhile. */
async function waitUntilResponding(context: Context): Promise<void> {
  const deadline = new Deadline(SERVICE_TIMEOUT_MS + CONNECT_TIMEOUT_MS);
  while (deadline.remaining() > 0) {
    const { done, found } = await waitFor(() => observeResponding(toClickHouseServer(context)), {
      timeoutMs: STATUS_INTERVAL_MS,
    });
    if (done) return;
    const seconds = Math.ceil(deadline.remaining() / 1000);
    context.log(
      `ClickHouse does not answer since its restart. See its logs and its standard output; the run continues once it is back. ` +
        `Waiting ${seconds} s more: ${found}`,
    );
  }
  await requireResponding(context);
}

async function requireResponding(context: Context): Promise<void> {
  const { done, found } = await observeResponding(toClickHouseServer(context));
  if (done) return;
  throw new MigrationError(
    "clickhouse-not-restarted",
    `${context.host.name}: ClickHouse does not answer. Check its error log, and that "${context.consumer.restart}" starts it. The last try: ${found}`,
  );
}

/** @throws HostUnreachable if the server's host is down */
export function observeResponding(server: ClickHouseServer): Promise<Observation> {
  return observeUnlessDown(server.host, async () => {
    await query(server, "SELECT 1");
    return { done: true, found: "ClickHouse answers" };
  });
}
