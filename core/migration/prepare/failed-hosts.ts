/**
 * Finds in the journal the hosts on which rollbacks keep failing, so that the next rollback can do without them. Some faults
 * show only when a server is really started, so failed attempts are the only evidence of them. Pure.
 */
import type { Run } from "../../engine/journal";
import { listSteps } from "../../engine/step";
import { start } from "../../zookeeper/steps/service/start";
import type { History } from "../state/history";

/**
 * Lists the hosts on which two rollbacks have failed since the migration. One failure is not enough: the host may have been
 * repaired since, and a rollback that leaves it out cannot be live.
 */
export function listHostsThatFailedTwice({ runs, standby, findLastMoveTo }: History): string[] {
  // A standby has started every server since those failures, so all of them work again.
  if (standby) return [];
  const migration = findLastMoveTo("target");
  if (!migration) return [];
  const rollbacks = runs
    .slice(runs.indexOf(migration) + 1)
    .filter(({ plan: { operation } }) => operation.kind === "move" && !operation.standby);
  const failedOnce = new Set<string>();
  const failedTwice = new Set<string>();
  for (const host of rollbacks.flatMap(listFailedHosts)) {
    if (failedOnce.has(host)) failedTwice.add(host);
    failedOnce.add(host);
  }
  return [...failedTwice];
}

/** Lists once each host that a failure in the run names, or on which a server has failed to start. */
function listFailedHosts({ plan, entries }: Run): string[] {
  const starts = listSteps(plan).filter(({ kind }) => kind === start.kind);
  const hosts = new Set<string>();
  for (const entry of entries) {
    if (entry.event !== "failed") continue;
    const host = entry.host ?? starts.find(({ id }) => id === entry.step)?.host;
    if (host !== undefined) hosts.add(host);
  }
  return [...hosts];
}
