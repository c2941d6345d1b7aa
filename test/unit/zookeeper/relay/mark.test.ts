import fc from "fast-check";
import { isForeign, markOf, milestoneAt, Trail, zxidOf } from "../../../../core/zookeeper/protocol/mark";
import { OpCode } from "../../../../core/zookeeper/protocol/files/txn-types";

const zxid = (epoch: number, counter: number) => (BigInt(epoch) << 32n) | BigInt(counter);

test("a mark decodes to the next zxid that has this mark", () => {
  const near = fc.record({
    epoch: fc.nat(9999),
    counter: fc.nat(2 ** 31),
    epochs: fc.nat(100),
    more: fc.nat(2 ** 24 - 1),
  });
  fc.assert(
    fc.property(near, ({ epoch, counter, epochs, more }) => {
      const after = zxid(epoch, counter);
      const next = epochs === 0 ? zxid(epoch, counter + more) : zxid(epoch + epochs, more);
      expect(markOf(next)).toBeLessThan(0);
      expect(markOf(next)).toBeGreaterThanOrEqual(-(2 ** 31));
      expect(zxidOf(markOf(next), after)).toBe(next);
    }),
  );
});

function payload(clientId: bigint, cxid: number, type: number): Buffer {
  const bytes = Buffer.alloc(32);
  bytes.writeBigInt64BE(clientId);
  bytes.writeInt32BE(cxid, 8);
  bytes.writeInt32BE(type, 28);
  return bytes;
}

const relayed = (of: bigint, type: number = OpCode.create) => payload(77n, markOf(of), type);
const milestone = (at: bigint) => payload(milestoneAt(at).session, milestoneAt(at).cxid, OpCode.error);

function readCheckpoints(...payloads: readonly Buffer[]): Trail {
  const trail = new Trail();
  for (const one of payloads) trail.add(one);
  return trail;
}

describe("the relay's position in the destination's log", () => {
  const [a, b, c] = [zxid(3, 0xfffffe), zxid(3, 0x1000001), zxid(4, 1)];

  it.each([
    ["is unknown in an empty log", [], undefined],
    ["is unknown if the log has marks but no milestone", [relayed(a), relayed(b)], undefined],
    ["is set by a milestone", [relayed(a), milestone(b)], b],
    ["advances with the marks after a milestone", [milestone(a), relayed(b)], b],
    ["ignores failed requests", [milestone(a), relayed(b), relayed(c, OpCode.error)], b],
    ["advances into a new epoch", [milestone(a), relayed(b), relayed(c)], c],
    [
      "continues after the milestone of a restarted relay",
      [milestone(a), relayed(b), milestone(b), relayed(c)],
      c,
    ],
  ])("%s", (_, payloads, position) => {
    expect(readCheckpoints(...payloads)).toMatchObject({ position, foreign: [] });
  });

  it("is reported together with the transactions of other writers", () => {
    const [write, expiry] = [payload(5n, 3, OpCode.setData), payload(77n, 0, OpCode.closeSession)];
    const harmless = [payload(5n, 0, OpCode.createSession), payload(5n, 4, OpCode.error)];
    expect(readCheckpoints(milestone(a), write, ...harmless, relayed(b), expiry)).toMatchObject({
      position: b,
      foreign: [write, expiry],
    });
    expect(isForeign({ clientId: 5n, cxid: 9, type: OpCode.multi })).toBe(true);
  });
});
