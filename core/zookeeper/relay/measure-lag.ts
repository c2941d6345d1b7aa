/**
 * Measures how far the destination of a live move is behind, for `status` and the preview. It only reads logs and sends the
 * destination no request, so it can run beside a relay.
 */
import { MigrationError } from "../../engine/errors";
import { countTxnsBetween } from "../protocol/files/zxid-order";
import { isLeaderMode } from "../protocol/srvr";
import type { Ensemble, EnsemblePair, Server } from "../server/ensemble";
import { EnsembleLogReader } from "./ensemble-log-reader";
import { readNextTxns } from "./read-next";
import { findRelayPosition } from "./relay-position";

/**
 * Counts the transactions that the destination lacks.
 * @param seed the zxid of the old ensemble's last transaction in the seed snapshot
 * @param options.probesDonorLogs whether to check also that the logs of `from` still have the first of those transactions
 * @throws MigrationError if an ensemble has no leader, or if a writer other than the relay has changed the destination
 */
export async function measureLag(
  { from, to }: EnsemblePair,
  seed: bigint,
  { probesDonorLogs = false } = {},
): Promise<number> {
  // Ask `from` first, so that the time taken to read the destination's log does not count as lag.
  const originLeader = await requireLeader(from);
  const destinationLeader = await requireLeader(to);
  const { position } = await findRelayPosition(destinationLeader.server, destinationLeader.zxid, seed);
  if (probesDonorLogs) await requireLogsContinue(from, { after: position, upTo: originLeader.zxid });
  return countTxnsBetween(position, originLeader.zxid);
}

async function requireLeader(ensemble: Ensemble): Promise<{ server: Server; zxid: bigint }> {
  const leaders: { server: Server; zxid: bigint }[] = [];
  for (const { server, answer } of await ensemble.status()) {
    if (answer?.kind === "serving" && isLeaderMode(answer.mode)) leaders.push({ server, zxid: answer.zxid });
  }
  const [leader] = leaders.sort((first, second) => (first.zxid > second.zxid ? -1 : 1));
  if (!leader)
    throw new MigrationError(
      "lag-without-leader",
      `the ${ensemble.side} has no leader. The replication lag cannot be measured without one. Check that its servers are running.`,
    );
  return leader;
}

/** Reads the next transactions as a new relay would, and discards them. @throws Refusal if every server has purged them */
async function requireLogsContinue(
  { servers }: Ensemble,
  { after, upTo }: { readonly after: bigint; readonly upTo: bigint },
): Promise<void> {
  const neverAborted = new AbortController().signal;
  await readNextTxns(new EnsembleLogReader(servers, after), upTo, neverAborted);
}
