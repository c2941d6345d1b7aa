/**
 * Connects a running ClickHouse server to the destination with SYSTEM RELOAD CONFIG, for the step in `reconnect.ts`.
 *
 * A failed reload is an error, with one exception. A configuration can take values from znodes (`from_zk`), and a reload
 * reads those znodes through the old addresses before it applies the new ones. If the old addresses are not forwarded,
 * for example because the forwarding has failed since planning, no reload can ever succeed. A restart still works, because
 * it uses only the new addresses.
 */
import { ask, isConfirmed } from "../../../engine/ask";
import { MigrationError } from "../../../engine/errors";
import { waitFor } from "../../../engine/wait";
import { probePort } from "../../../zookeeper/protocol/try-port";
import { readLoadedConfig } from "../loaded-config";
import { reloadConfig } from "../query";
import { toClickHouseServer } from "../server";
import type { Context } from "./define";
import { observeReconnected } from "./observe-reconnected";

/**
 * Much shorter than the 143 s for which ClickHouse retries inserts, so that the operator has time to fix a failed
 * reload.
 */
const RELOAD_TIMEOUT_MS = 30_000;

/** @throws MigrationError if the reload has failed, except in the case that a restart solves */
export async function reconnectByReload(context: Context): Promise<"reconnected" | "needs restart"> {
  try {
    await reloadUntilReconnected(context);
    return "reconnected";
  } catch (error) {
    if (error instanceof MigrationError && (await needsUnreachableZnodes(context))) {
      context.log("from_zk cannot be reloaded, because its addresses are not forwarded: restarting instead");
      return "needs restart";
    }
    throw error;
  }
}

/** Repeats the reload, because the server does not retry a failed one. */
async function reloadUntilReconnected(context: Context): Promise<void> {
  const { done, found, reloadError } = await waitFor(() => reloadAndObserve(context), {
    timeoutMs: RELOAD_TIMEOUT_MS,
    everyMs: 300,
  });
  if (done) return;
  if (reloadError) throw reloadError;
  throw new MigrationError(
    "clickhouse-not-reconnected",
    `ClickHouse has not reconnected to ZooKeeper after SYSTEM RELOAD CONFIG: ${found}. Look for the cause in ClickHouse's log, fix it, and run the same command again.`,
  );
}

/**
 * Observes the server even if the statement has failed. Our user may merely lack the grant for it, and the server also
 * reloads changed files by itself.
 */
async function reloadAndObserve(context: Context) {
  const reloadError = await reloadConfig(toClickHouseServer(context));
  const observation = await observeReconnected(context);
  return { ...observation, reloadError };
}

/** Whether the configuration is known to use `from_zk`, and the server is known to be cut off from the old addresses. */
async function needsUnreachableZnodes(context: Context): Promise<boolean> {
  const loadedConfig = await ask(readLoadedConfig(toClickHouseServer(context)));
  if (!isConfirmed(loadedConfig, ({ readsZnodes }) => readsZnodes)) return false;
  return areOldAddressesUnreachable(context);
}

/** A probe that could not be made (`untried`) proves nothing, so it does not count as unreachable. */
async function areOldAddressesUnreachable({ host, from }: Context): Promise<boolean> {
  const probes = await Promise.all(
    from.servers.map(({ address }) => probePort({ host, address, port: from.clientPort })),
  );
  return probes.every(({ kind }) => kind !== "open" && kind !== "untried");
}
