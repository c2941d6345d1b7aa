/** The errors that the relay throws when the destination has diverged from the ensemble that it replicates. */
import { Refusal, type MigrationError } from "../../engine/errors";
import { formatZxid } from "../protocol/files/file-name";
import { listTxnChanges, type Txn } from "../protocol/files/txn";
import { OpCode, getTxnTypeName } from "../protocol/files/txn-types";
import { RELAYED_TXN_LOCATION } from "../protocol/transaction";

const FIX =
  "The new ensemble no longer has the same data as the old one, and must not serve clients. Make sure that nobody else writes " +
  "there, and run the same command again: it begins with a new snapshot. If a client has written there, it names those writes first.";

/** A request that had succeeded on the old ensemble failed on the destination. */
export function failedRequestError(txn: Txn, error: Txn): Refusal {
  const code = error.body.readInt32BE();
  return divergedError(`${describeTxn(txn)} failed with code ${code}`, "what it did on the old ensemble");
}

/** A request produced a different transaction on the destination. */
export function mismatchError(txn: Txn, replayed: Txn): Refusal {
  return divergedError(
    `${describeTxn(replayed)} with other data, versions, ACLs or session (${replayed.body.length} bytes)`,
    `the same as on the old ensemble: ${describeTxn(txn)} (${txn.body.length} bytes)`,
  );
}

export function foreignWriteError(txn: Txn): Refusal {
  return divergedError(
    `${describeTxn(txn)}, by session ${formatZxid(txn.clientId)}`,
    "no writer except the relay",
  );
}

export function expiredSessionError(session: bigint): Refusal {
  return divergedError(
    `session ${formatZxid(session)} ended there`,
    "a session that lives as long as on the old one",
  );
}

/** An aborted cutover replayed transactions that the old ensemble has dropped in a later election. */
export function droppedTailError(committed: bigint, replayed: bigint): Refusal {
  return divergedError(
    `transactions up to ${formatZxid(replayed)} from an aborted cutover`,
    `none after ${formatZxid(committed)}, because the old ensemble has since elected a leader without them`,
  );
}

export function isDivergence({ problems }: MigrationError): boolean {
  return problems.some(({ code }) => code === "live-diverged");
}

function divergedError(found: string, expected: string): Refusal {
  return new Refusal([
    {
      code: "live-diverged",
      where: "new ensemble",
      found,
      expected,
      fix: FIX,
    },
  ]);
}

/** Describes a transaction for a message, such as `setData /a of 0x100000005`. */
function describeTxn(txn: Txn): string {
  const [change] = txn.type === OpCode.error ? [] : listTxnChanges(RELAYED_TXN_LOCATION, txn);
  return `${getTxnTypeName(txn.type)} ${change ? `${change.path || "/"} ` : ""}of ${formatZxid(txn.zxid)}`;
}
