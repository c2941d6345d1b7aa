/**
 * Finds out from an ensemble's data files whether it has lost a transaction. The servers need not run.
 *
 * The transaction is lost only if a quorum of the voters lacks it. If fewer do, every quorum includes a server that has
 * the transaction, and the highest zxid wins the election.
 */
import { HostUnreachable, MigrationError } from "../../../engine/errors";
import { formatZxid } from "../../protocol/files/file-name";
import type { Ensemble, Server } from "../../server/ensemble";
import { readLastLoggedZxid } from "../../server/last-logged";

/**
 * @param required the zxid that the files must reach. Undefined if the ensemble is not known to have had any data
 * @returns undefined unless a quorum is known to lack that zxid
 */
export async function describeQuorumDataLoss(
  ensemble: Ensemble,
  required: bigint | undefined,
): Promise<string | undefined> {
  if (required === undefined) return undefined;
  const descriptions = await describeLackingVoters(ensemble, required);
  if (descriptions.length < ensemble.voters.quorum) return undefined;
  return `${descriptions.join(", ")}; expected transactions up to ${formatZxid(required)}`;
}

/** Returns one description for each reachable voter whose files do not reach the `required` zxid. */
export async function describeLackingVoters({ voters }: Ensemble, required: bigint): Promise<string[]> {
  const descriptions = await Promise.all(
    voters.servers.map((server) => describeMissingTxns(server, required)),
  );
  return descriptions.filter((description) => description !== undefined);
}

/**
 * Describes why the server's files do not reach the `required` zxid.
 * @returns undefined if the server has the data, or if its host is unreachable and the undo therefore cannot start it
 */
async function describeMissingTxns(server: Server, required: bigint): Promise<string | undefined> {
  try {
    const zxid = await readLastLoggedZxid(server);
    if (zxid === undefined) return `${server.name} has a corrupt log`;
    if (zxid === 0n) return `${server.name} has no transactions in ${server.ensemble.dataLogDir}`;
    return zxid < required ? `the files of ${server.name} end at ${formatZxid(zxid)}` : undefined;
  } catch (error) {
    if (error instanceof HostUnreachable) return undefined;
    if (error instanceof MigrationError) return `the files of ${server.name} cannot be read (${error.text})`;
    throw error;
  }
}
