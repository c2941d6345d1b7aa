/**
 * Detects a transaction log that is missing at the end of an epoch. A new epoch starts counting at 1, so the files of
 * the donor (the server that is copied) look the same whether or not the previous epoch had more transactions. The other
 * voters' logs can tell.
 */
import { ask, isConfirmed, RETHROW_FAILED } from "../../engine/ask";
import { defineProblem, Refusal } from "../../engine/errors";
import { formatZxid } from "../protocol/files/file-name";
import type { Server } from "./ensemble";
import { findLoggedTxn } from "./server-logs";

/**
 * Asks the other voters whether they have logged the transaction that would follow the end of each epoch.
 *
 * Only voters that serve are asked. Any other may still have uncommitted transactions in its log, which a server
 * discards only when it joins a leader (`Learner.syncWithLeader`).
 *
 * @param epochEnds the zxids after which the donor's files continue with a new epoch
 * @throws Refusal if another voter has logged a transaction that the donor's files lack
 */
export async function requireEpochsComplete(donor: Server, epochEnds: readonly bigint[]): Promise<void> {
  if (epochEnds.length === 0) return;
  for (const { server, answer } of await donor.ensemble.voters.status()) {
    if (server.name === donor.name || answer?.kind !== "serving") continue;
    for (const end of epochEnds)
      if (isConfirmed(await ask(findLoggedTxn(server, end + 1n), RETHROW_FAILED)))
        throw new Refusal([logMissingProblem(donor.name, server.name, end)]);
  }
}

const logMissingProblem = defineProblem("epoch-log-missing", (donor: string, voter: string, end: bigint) => ({
  where: donor,
  message:
    `its files continue with a new epoch after ${formatZxid(end)}, although ${voter} has logged ` +
    `${formatZxid(end + 1n)}. A log has probably been deleted.`,
  fix:
    `Do not just restart ZooKeeper on ${donor}: it would load these files and lose writes. Check that the other servers form a quorum, ` +
    `stop ZooKeeper on ${donor}, move its snapshots and logs aside, and start it, so that it copies the data from them. Then run the same command again.`,
}));
