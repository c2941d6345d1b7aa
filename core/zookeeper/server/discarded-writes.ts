/**
 * Describes what is lost if an ensemble that clients have written to is abandoned, so that the operator can consent to that loss.
 * The consent's token is a hash of this description (`engine/consent.ts`).
 */
import { askEach, listEvidence, RETHROW_FAILED, selectUnknown } from "../../engine/ask";
import type { Loss } from "../../engine/consent";
import { getOppositeSide, type ActiveSide } from "../../engine/operation";
import { formatZxid } from "../protocol/files/file-name";
import { maxZxid } from "../protocol/files/zxid-order";
import { findLastWriteAfter } from "./data/logged-writes";
import type { Ensemble, Server } from "./ensemble";

/**
 * The description names the last write, so a consent stays valid through new sessions and elections, but not after another write.
 *
 * @param abandoned the servers whose writes are given up. The ensemble of the other side serves afterwards
 * @param afterZxid only later writes count. In decimal
 * @param run the id of the move that the loss belongs to
 */
export async function describeDiscardedWrites(
  abandoned: Pick<Ensemble, "side" | "servers">,
  afterZxid: string | undefined,
  run: string | undefined,
): Promise<Loss> {
  const findLastWriteZxid = async ({ host, ensemble }: Server) => {
    const write = await findLastWriteAfter(host, ensemble, BigInt(afterZxid ?? 0));
    return write && BigInt(write.zxid);
  };
  const answers = await askEach(abandoned.servers, findLastWriteZxid, RETHROW_FAILED);
  const unreadHosts = selectUnknown(answers).map(({ name }) => name);
  const highestZxid = maxZxid(listEvidence(answers));
  const lastWriteZxid = highestZxid > 0n ? highestZxid : undefined;
  return {
    kind: "discarded-writes",
    continues: getOppositeSide(abandoned.side),
    run,
    hosts: unreadHosts,
    zxid: lastWriteZxid,
    outcome: formatOutcome(abandoned.side, lastWriteZxid, unreadHosts),
  };
}

/** Completes a sentence such as "The source would continue …". */
function formatOutcome(
  side: ActiveSide,
  lastWriteZxid: bigint | undefined,
  unreadHosts: readonly string[],
): string {
  const lastWrite = lastWriteZxid === undefined ? "" : `, last at zxid ${formatZxid(lastWriteZxid)}`;
  const outcome = `without what clients have written on the ${side}${lastWrite}, which stays only in the files on its hosts`;
  if (unreadHosts.length === 0) return outcome;
  return `${outcome}. ${unreadHosts.join(", ")} cannot be read, and you vouch that no server runs there`;
}
