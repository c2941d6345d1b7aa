/**
 * The table of ACL lists in a rewritten snapshot (`snapshot-rewriter.ts`), to which each znode refers by a key. It has the
 * lists of the input, and can get one more: the read-only list that a new /zookeeper/config needs.
 */
import { encodeInt } from "./jute-stream";
import { ACL_KEY_BYTES, OPEN_ACL_KEY } from "./znode";

/** The encoded list in which world:anyone may only read. */
export const READ_ONLY_ACL = Buffer.from("\0\0\0\x01\0\0\0\x01\0\0\0\x05world\0\0\0\x06anyone", "latin1");

export class RewrittenAclTable {
  /** The key of {@link READ_ONLY_ACL}, if the table has that list. */
  readOnlyKey: number | undefined;
  private readonly inputKeys = new Set<number>([OPEN_ACL_KEY]);
  private readonly records: Buffer[] = [];

  /** @param record the key and the list, as they are in the file */
  addFromInput(key: number, list: Buffer, record: Buffer): void {
    this.inputKeys.add(key);
    this.records.push(Buffer.from(record));
    if (list.equals(READ_ONLY_ACL)) this.readOnlyKey = key;
  }

  /** Adds {@link READ_ONLY_ACL} under a key above those of the input. @returns that key */
  addReadOnlyAcl(): number {
    const key = [...this.inputKeys].reduce((highest, used) => Math.max(highest, used), 0) + 1;
    const record = Buffer.concat([Buffer.alloc(ACL_KEY_BYTES), READ_ONLY_ACL]);
    record.writeBigInt64BE(BigInt(key));
    this.records.push(record);
    this.readOnlyKey = key;
    return key;
  }

  /** The key of an added list does not count, so that a znode whose own list is missing cannot get that list by accident. */
  isKeyInInput(key: number): boolean {
    return this.inputKeys.has(key);
  }

  /** Removes the lists, and returns them as the table that a snapshot has. The keys stay known. */
  takeEncoded(): Buffer {
    const records = this.records.splice(0);
    return Buffer.concat([encodeInt(records.length), ...records]);
  }
}
