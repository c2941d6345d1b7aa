/**
 * Ties `acceptDataLoss` to the copies that existed when it was first used. An interrupted operation can then be repeated
 * with the same setting, but not after the loss has grown.
 */
import { ifWorking } from "../../engine/errors";
import type { ConsentScope } from "../../engine/journal";
import { listServerFiles } from "../../zookeeper/server/data/data-directory";
import { hasEmptiedFiles } from "../../zookeeper/server/lineage";
import { toMemberData } from "../../zookeeper/server/member-data";
import { isCommitUnconfirmed } from "../../zookeeper/steps/cutover/commit";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { readWritesSincePinned } from "../preflight/abandoned-writes";
import { findDataBaseline } from "../preflight/data-baseline";
import { findServingSide, type History } from "../state/history";
import { getRecordedEnsemble } from "../state/sides";

/** Finds the voters of a side whose hosts can be reached, and whose files have its data. */
export async function observeConsentScope(
  runtime: RuntimeContext,
  history: History,
  side = findServingSide(history),
): Promise<ConsentScope> {
  const baseline = findDataBaseline(history, side);
  const { voters } = getRecordedEnsemble(runtime, history.runs, side);
  const holders = await Promise.all(
    voters.servers.map(async ({ name, address, host, ensemble }) => {
      const files = await ifWorking(listServerFiles(host, ensemble));
      const zxid = files && toMemberData(name, { ...files, answer: { kind: "refused" } }).fileZxid;
      return files && zxid && !hasEmptiedFiles(files, zxid, baseline) ? [address] : [];
    }),
  );
  return { side, holders: holders.flat() };
}

/**
 * Whether a copy that the user has counted on is gone. Once the move's destination has accepted a write, only its copies
 * matter. Until then, somebody may have ended the outage on the other side.
 */
export async function hasLossGrown(
  runtime: RuntimeContext,
  history: History,
  accepted: ConsentScope,
): Promise<boolean> {
  const { side, holders } = await observeConsentScope(runtime, history);
  const lacksHolder = (found: readonly string[]) =>
    accepted.holders.some((address) => !found.includes(address));
  if (side === accepted.side) return lacksHolder(holders);
  if (holders.length < getRecordedEnsemble(runtime, history.runs, side).quorum) return true;
  const move = history.pendingMove ?? history.findLastMoveTo(side);
  if (!move || !isCommitUnconfirmed(move)) return false;
  const [origin, writes] = await Promise.all([
    observeConsentScope(runtime, history, accepted.side),
    readWritesSincePinned(getRecordedEnsemble(runtime, history.runs, accepted.side), move),
  ]);
  return lacksHolder(origin.holders) || writes.state === "known";
}
