/**
 * Turns a transaction into the request that leads to it, if the tree is the same as it was there (`zookeeper.jute`).
 *
 *     create = ustring path · buffer data · acls · int flags      createTTL = … · long ttl
 *     delete = ustring path · int version                         setACL    = ustring path · acls · int version
 *     check  = ustring path · int version                         setData   = ustring path · buffer data · int version
 *     multi  = n × {int type, bool done, int error, request} · int −1 · bool true · int −1
 *
 * Sequential znodes already have their final names, so they are created by these names. A transaction has the version
 * after the change, and the request asks for the one before it. So it fails at once if the tree is not the same. Pure.
 */
import { JuteWriter } from "../protocol/client/jute";
import { decodeTxn, type TxnPart } from "../protocol/files/txn";
import { OpCode, txnName } from "../protocol/files/txn-types";
import { unframed } from "../protocol/quorum-packet";
import { WHERE } from "../protocol/transaction";

/** `CreateMode`, as in a request. */
const Flag = { persistent: 0, ephemeral: 1, container: 4, ttl: 5 } as const;

/** @param txn in the terms of the servers that get it (`transaction.ts`). It must not be a failed one. */
export function requestOf(txn: TxnPart): Buffer {
  const request = new JuteWriter(txn.body.length + 64);
  write(request, txn);
  return unframed(request);
}

function write(request: JuteWriter, txn: TxnPart): void {
  const { path, data, acl, ephemeral, ttlMs, version, timeoutMs, parts } = decodeTxn(WHERE, txn);
  switch (txn.type) {
    case OpCode.create:
      request.buffer(path).buffer(data).encoded(acl);
      request.int(ephemeral ? Flag.ephemeral : Flag.persistent);
      return;
    case OpCode.createContainer:
      request.buffer(path).buffer(data).encoded(acl).int(Flag.container);
      return;
    case OpCode.createTTL:
      request.buffer(path).buffer(data).encoded(acl).int(Flag.ttl).long(ttlMs);
      return;
    case OpCode.delete:
      request.buffer(path).int(ANY_VERSION);
      return;
    case OpCode.setData:
      request.buffer(path).buffer(data).int(before(version));
      return;
    case OpCode.setACL:
      request.buffer(path).encoded(acl).int(before(version));
      return;
    case OpCode.check:
      request.buffer(path).int(before(version));
      return;
    case OpCode.createSession:
      request.int(timeoutMs);
      return;
    case OpCode.closeSession:
      return;
    case OpCode.multi:
      for (const part of parts) {
        request.int(part.type).boolean(false).int(-1);
        write(request, part);
      }
      request.int(-1).boolean(true).int(-1);
      return;
    default:
      throw new Error(`no request leads to a transaction of ${txnName(txn.type)}`);
  }
}

const ANY_VERSION = -1;

/** Versions count up by one, and wrap as Java's integers do. */
function before(version: number): number {
  return (version - 1) | 0;
}
