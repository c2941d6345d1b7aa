/** Starts and stops a meta server with the user's own commands. */
import { MigrationError } from "../../engine/errors";
import { waitFor } from "../../engine/wait";
import type { HostAccess } from "../../transports/contract";
import { stopServer } from "../../zookeeper/service/stop-server";
import { askConfig } from "./ask-config";
import type { PegasusArgs } from "./args";
import type { MetaFacts } from "./observe";

/**
 * Time within which a meta must lead. It is longer than the session time-out of the largest clusters, since the lock
 * node of a killed meta lives that long.
 */
export const LEAD_TIMEOUT_MS = 120_000;
const START_TIMEOUT_MS = 60_000;
/** A meta ends 40 ms after its SIGTERM. The rest is for anything else that the user's command does. */
const STOP_SECONDS = 30;

export interface MetaService {
  readonly port: number;
  /** The user's commands. */
  readonly start: string;
  readonly stop: string;
}

export function serviceOf({ start, stop }: PegasusArgs, { port }: MetaFacts): MetaService {
  return { port, start, stop };
}

/** Ends the meta and waits until its process is gone. @throws MigrationError when it does not end */
export async function stopService(host: HostAccess, { port, stop }: MetaService): Promise<void> {
  await stopServer(host, { clientPort: port, stop }, { seconds: STOP_SECONDS });
}

/** Starts the meta and waits until it answers. */
export async function startService(host: HostAccess, { port, start }: MetaService): Promise<void> {
  // A daemon must not keep our channel open. Its output goes to its own logs.
  await host.command(`{\n${start}\n} >/dev/null 2>&1 </dev/null`, [], { timeoutMs: START_TIMEOUT_MS });
  const observation = await waitFor(
    async () => {
      const hostsList = await askConfig({ host, port }, "hosts_list");
      return { done: hostsList !== undefined, found: hostsList ?? `nobody answers on ${port}` };
    },
    { timeoutMs: START_TIMEOUT_MS },
  );
  if (observation.done) return;
  throw new MigrationError(
    `${host.name}: ${observation.found} ${START_TIMEOUT_MS / 1000} s after "${start}". Check its log.`,
  );
}
