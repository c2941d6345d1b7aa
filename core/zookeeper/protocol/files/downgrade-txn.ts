/**
 * Converts a transaction to a type that an older server knows, with the same effect on the tree.
 *
 * Only transactions after the snapshot need this. create2 becomes create. Containers and TTL znodes become persistent
 * znodes; callers have already checked that this is allowed (`server-limits.ts`).
 */
import { JuteWriter } from "../client/jute";
import { encodeInt } from "./jute-stream";
import { TXN_HEADER_BYTES } from "./log-end";
import { decodeTxn, parseTxn, type TxnPart } from "./txn";
import { OpCode } from "./txn-types";

/**
 * @param unknown the types that the server does not know, or must not see
 * @returns the payload of a record; the same buffer if nothing has to change
 */
export function downgradeTxn(file: string, payload: Buffer, unknown: ReadonlySet<number>): Buffer {
  const txn = parseTxn(payload);
  const older =
    txn.type === OpCode.multi ? downgradeMulti(file, txn, unknown) : downgradePart(file, txn, unknown);
  if (!older) return payload;
  const header = Buffer.from(payload.subarray(0, TXN_HEADER_BYTES));
  header.writeInt32BE(older.type, TXN_HEADER_BYTES - 4);
  return Buffer.concat([header, older.body]);
}

function downgradeMulti(file: string, multi: TxnPart, unknown: ReadonlySet<number>): TxnPart | undefined {
  const { parts } = decodeTxn(file, multi);
  if (!parts.some(({ type }) => unknown.has(type))) return undefined;
  const encoded = parts.flatMap((part) => {
    const { type, body } = downgradePart(file, part, unknown) ?? part;
    return [encodeInt(type), encodeInt(body.length), body];
  });
  return { type: OpCode.multi, body: Buffer.concat([encodeInt(parts.length), ...encoded]) };
}

function downgradePart(
  file: string,
  { type, body }: TxnPart,
  unknown: ReadonlySet<number>,
): TxnPart | undefined {
  if (!unknown.has(type)) return undefined;
  switch (type) {
    case OpCode.create2:
      return { type: OpCode.create, body };
    case OpCode.deleteContainer:
      return { type: OpCode.delete, body };
    // A reconfig lists the old ensemble's members, so replace it with an error transaction, which changes nothing.
    case OpCode.reconfig:
      return { type: OpCode.error, body: encodeInt(0) };
    case OpCode.createContainer:
    case OpCode.createTTL:
      return { type: OpCode.create, body: toPersistentCreate(file, { type, body }) };
    default:
      throw new Error(`${file}: no older form of transactions of type ${type}`);
  }
}

/** Encodes the body of a create transaction that makes the same znode as a persistent znode. */
function toPersistentCreate(file: string, create: TxnPart): Buffer {
  const { path, data, acl, parentCversion } = decodeTxn(file, create);
  const writer = new JuteWriter(create.body.length + 8);
  return writer
    .buffer(path)
    .buffer(data)
    .writeRawBytes(acl)
    .boolean(false)
    .int(parentCversion ?? -1)
    .toFramedBytes()
    .subarray(4);
}
