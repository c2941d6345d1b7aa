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
import { JuteReader, JuteWriter } from "../protocol/client/jute";
import { partsOf, readBody, skipAcls, type Txn } from "../protocol/files/txn";
import { OpCode, txnName } from "../protocol/files/txn-types";
import { unframed } from "../protocol/quorum-packet";
import { WHERE } from "../protocol/transaction";

/** `CreateMode`, as in a request. */
const Flag = { persistent: 0, ephemeral: 1, container: 4, ttl: 5 } as const;

/** @param txn in the terms of the servers that get it (`transaction.ts`). It must not be a failed one. */
export function requestOf(txn: Change): Buffer {
  const request = new JuteWriter(txn.body.length + 64);
  readBody(WHERE, txn.body, (fields) => write(request, txn, fields));
  return unframed(request);
}

type Change = Pick<Txn, "type" | "body">;

/** @param fields reads the body from its beginning */
function write(request: JuteWriter, { type, body }: Change, fields: JuteReader): void {
  switch (type) {
    case OpCode.create: {
      copyNode(request, fields, body);
      request.int(fields.boolean() ? Flag.ephemeral : Flag.persistent);
      return;
    }
    case OpCode.createContainer:
      copyNode(request, fields, body);
      request.int(Flag.container);
      return;
    case OpCode.createTTL:
      copyNode(request, fields, body);
      request.int(Flag.ttl).long(fields.skip(4).long());
      return;
    case OpCode.delete:
      request.buffer(fields.buffer()).int(ANY_VERSION);
      return;
    case OpCode.setData:
      request.buffer(fields.buffer()).buffer(fields.buffer()).int(before(fields.int()));
      return;
    case OpCode.setACL:
      request.buffer(fields.buffer());
      copyAcls(request, fields, body);
      request.int(before(fields.int()));
      return;
    case OpCode.check:
      request.buffer(fields.buffer()).int(before(fields.int()));
      return;
    case OpCode.createSession:
      request.int(fields.int());
      return;
    case OpCode.closeSession:
      return;
    case OpCode.multi:
      for (const part of partsOf(WHERE, body)) {
        request.int(part.type).boolean(false).int(-1);
        write(request, part, new JuteReader(part.body));
      }
      request.int(-1).boolean(true).int(-1);
      return;
    default:
      throw new Error(`no request leads to a transaction of ${txnName(type)}`);
  }
}

const ANY_VERSION = -1;

/** Versions count up by one, and wrap as Java's integers do. */
function before(version: number): number {
  return (version - 1) | 0;
}

function copyNode(request: JuteWriter, fields: JuteReader, body: Buffer): void {
  request.buffer(fields.buffer()).buffer(fields.buffer());
  copyAcls(request, fields, body);
}

function copyAcls(request: JuteWriter, fields: JuteReader, body: Buffer): void {
  const start = fields.position;
  skipAcls(fields);
  request.encoded(body.subarray(start, fields.position));
}
