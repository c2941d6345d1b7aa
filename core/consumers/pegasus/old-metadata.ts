/**
 * Decides whether Pegasus's meta servers can go back to their metadata on the old ensemble, after `method: recover`
 * has failed to rebuild it on the new one. The driver offers this as `canReturn`.
 */
import { listHostNames } from "../../arguments/hosts";
import { ask } from "../../engine/ask";
import { findReachable } from "../../host/reachable";
import type { ConsumerContext, ReturnVerdict } from "../driver";
import type { PegasusArgs } from "./args";
import { withEnsembleClient } from "./ensemble-client";
import type { ClusterRecord } from "./record";
import { isDropped, readTables } from "./table-znodes";

/**
 * Returns `safe` only if the old ensemble still has every recorded table. A meta server that starts on a root without
 * the cluster's tables would create Pegasus's default tables, and give them ids that belong to real tables.
 * @param record the cluster just before its meta servers stopped
 */
export async function judgeOldMetadata(
  { runtime, consumer, from }: Pick<ConsumerContext<PegasusArgs>, "runtime" | "consumer" | "from">,
  record: ClusterRecord | undefined,
): Promise<ReturnVerdict> {
  // Only a failed recovery is reversed automatically. After a copy, both ensembles have the metadata, and the user's
  // `onFailure` decides where the meta servers start.
  if (!record?.recovers) return { kind: "unsafe" };
  if (record.isDamaged) return { kind: "origin gone", reason: `the metadata on the ${from.side} is damaged` };

  const tables = await ask(withEnsembleClient(from, (client) => readTables(client, record.root)));
  if (tables.state === "unknown")
    return {
      kind: "origin gone",
      reason: `the metadata on the ${from.side} cannot be read (${tables.reason})`,
    };
  const storedIds = new Set(tables.value.filter(({ app }) => app !== undefined).map(({ id }) => id));
  const missing = record.apps.filter((app) => !isDropped(app) && !storedIds.has(app.id));
  if (missing.length > 0) {
    const names = missing.map(({ name }) => name).join(", ");
    return { kind: "origin gone", reason: `the metadata on the ${from.side} lacks the tables ${names}` };
  }

  // Every host must be reachable, so that its config.ini can be restored. Otherwise its meta server would later start
  // on the other ensemble, and wait for a recovery there.
  const hosts = listHostNames(consumer.metas).map((name) => runtime.host(name));
  const reachableHosts = await findReachable(hosts);
  return reachableHosts.size === hosts.length ? { kind: "safe" } : { kind: "unsafe" };
}
