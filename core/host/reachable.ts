/** Finds out which hosts accept commands right now. */
import { askEach, RETHROW_FAILED, selectConfirmed } from "../engine/ask";
import type { Host } from "./contract";
import { defineScript } from "./script";

export const pingScript = defineScript(__dirname, "scripts/ping.sh").returning(() => true);

/** @returns the names of the hosts that ran a trivial command, in the given order */
export async function findReachable(hosts: readonly Host[]): Promise<ReadonlySet<string>> {
  // With a time limit, the script gets a new login shell, as every command does.
  const ping = (host: Host) => host.query(pingScript, {}, { timeoutMs: 30_000 });
  const answers = await askEach(hosts, ping, RETHROW_FAILED);
  return new Set(selectConfirmed(answers).map(({ name }) => name));
}
