/** The errors that the relay throws when the destination has diverged from the ensemble that it replicates. */
import { Refusal } from "../../engine/errors";
import { showZxid } from "../protocol/files/file-name";
import { changesOf, type Txn } from "../protocol/files/txn";
import { OpCode, txnName } from "../protocol/files/txn-types";
import { WHERE } from "../protocol/transaction";

const FIX =
  "The new ensemble no longer has the same data as the old one, and must not serve clients. Make sure that nobody else writes " +
  "there, and run the same command again: it begins with a new snapshot. If a client has written there, it names those writes first.";

/** A request that had succeeded on the old ensemble failed on the destination. */
export function failed(txn: Txn, error: Txn): Refusal {
  const code = error.body.readInt32BE();
  return diverged(`${say(txn)} failed with code ${code}`, "what it did on the old ensemble");
}

/** A request produced a different transaction on the destination. */
export function other(txn: Txn, echo: Txn): Refusal {
  return diverged(
    `${say(echo)} with other data, versions, ACLs or session (${echo.body.length} bytes)`,
    `the same as on the old ensemble: ${say(txn)} (${txn.body.length} bytes)`,
  );
}

export function foreign(txn: Txn): Refusal {
  return diverged(`${say(txn)}, by session ${showZxid(txn.clientId)}`, "no writer except the relay");
}

export function expired(session: bigint): Refusal {
  return diverged(
    `session ${showZxid(session)} ended there`,
    "a session that lives as long as on the old one",
  );
}

function diverged(found: string, expected: string): Refusal {
  return new Refusal([{ code: "live-diverged", where: "new ensemble", found, expected, fix: FIX }]);
}

/** Describes a transaction for a message, such as `setData /a of 0x100000005`. */
function say(txn: Txn): string {
  const [change] = txn.type === OpCode.error ? [] : changesOf(WHERE, txn);
  return `${txnName(txn.type)} ${change ? `${change.path || "/"} ` : ""}of ${showZxid(txn.zxid)}`;
}
