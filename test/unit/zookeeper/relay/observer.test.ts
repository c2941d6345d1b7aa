/** How an observer handles what leaders of each version send. The leader is fake: prepared packets over a socket. */
import { duplexPair, type Duplex } from "node:stream";
import { JuteWriter } from "../../../../core/zookeeper/protocol/client/jute";
import { JuteStream } from "../../../../core/zookeeper/protocol/files/jute-stream";
import type { Peer } from "../../../../core/zookeeper/relay/peers";
import { Ahead, Gap, Observer } from "../../../../core/zookeeper/relay/observer";
import { encodePacket, PacketType, readPacket } from "../../../../core/zookeeper/protocol/quorum-packet";
import { inChunks } from "../protocol/recorded";

const EPOCH = 5n << 32n;

function transaction(zxid: bigint): Buffer {
  return new JuteWriter().long(1n).int(1).long(zxid).long(0n).int(-11).frame().subarray(4);
}

interface Scene {
  readonly observer: Promise<Observer>;
  /** The leader's end of the socket. */
  readonly leader: Duplex;
}

function join(after: bigint, ...packets: readonly Buffer[]): Scene {
  const [own, leader] = duplexPair();
  leader.write(
    Buffer.concat([
      encodePacket({ type: PacketType.leaderInfo, zxid: EPOCH, data: Buffer.alloc(4) }),
      ...packets,
    ]),
  );
  const peer = {
    server: { name: "zk-old1", joinQuorum: async () => own },
    quorum: { address: "", port: 2888 },
  };
  const sessions = () => [[7n, 60_000]] as const;
  return { observer: Observer.join(peer as unknown as Peer, { after, sessions }), leader };
}

const diff = encodePacket({ type: PacketType.diff, zxid: EPOCH + 9n });
const inform = (zxid: bigint) =>
  encodePacket({ type: PacketType.inform, zxid: zxid, data: transaction(zxid) });
const proposal = (zxid: bigint) =>
  encodePacket({ type: PacketType.proposal, zxid: zxid, data: transaction(zxid) });
const commit = (zxid: bigint) => encodePacket({ type: PacketType.commit, zxid });

async function zxidsOf({ observer, leader }: Scene): Promise<number[]> {
  const zxids: number[] = [];
  leader.end();
  try {
    for await (const some of (await observer).transactions()) {
      zxids.push(...some.map((one) => Number(one.readBigInt64BE(12) - EPOCH)));
    }
  } catch (error) {
    expect((error as Error).message).toContain("truncated");
  }
  return zxids;
}

describe("transactions come once and in order", () => {
  it.each([
    [
      "while the observer catches up",
      [proposal(EPOCH + 2n), commit(EPOCH + 2n), proposal(EPOCH + 3n), commit(EPOCH + 3n)],
      [2, 3],
    ],
    [
      "without those that the observer already has",
      [proposal(EPOCH + 1n), commit(EPOCH + 1n), inform(EPOCH + 2n)],
      [2],
    ],
    ["when 3.4.5 sends both a proposal and an inform", [proposal(EPOCH + 2n), inform(EPOCH + 2n)], [2]],
    ["without those that are only proposed", [inform(EPOCH + 2n), proposal(EPOCH + 3n)], [2]],
    ["across a change of epoch", [inform(EPOCH + 2n), inform((6n << 32n) + 1n)], [2, 2 ** 32 + 1]],
  ])("%s", async (_, packets, zxids) => {
    expect(await zxidsOf(join(EPOCH + 1n, diff, ...packets))).toEqual(zxids);
  });

  it("and a missing transaction is reported as a gap", async () => {
    await expect(zxidsOf(join(EPOCH + 1n, diff, inform(EPOCH + 3n)))).rejects.toThrow("after 0x500000001");
  });
});

test("a leader that no longer has the transactions in memory causes a gap error with its zxid", async () => {
  const { observer } = join(EPOCH + 1n, encodePacket({ type: PacketType.snap, zxid: EPOCH + 900n }));
  const gap = (await observer.catch((error: unknown) => error)) as Gap;
  expect(gap).toBeInstanceOf(Gap);
  expect(gap).toMatchObject({ after: EPOCH + 1n, leaderAt: EPOCH + 900n });
});

test("a leader that is behind the observer is refused, except at the start of an epoch", async () => {
  const cut = encodePacket({ type: PacketType.trunc, zxid: EPOCH - 3n });
  await expect(join(EPOCH + 4n, cut).observer).rejects.toThrow(Ahead);
  expect(await zxidsOf(join(EPOCH, cut, inform(EPOCH + 1n)))).toEqual([1]);
});

test("the observer acknowledges newLeader and upToDate, but never a proposal", async () => {
  const packets = [
    proposal(EPOCH + 2n),
    encodePacket({ type: PacketType.newLeader, zxid: EPOCH }),
    encodePacket({ type: PacketType.upToDate, zxid: 0n }),
    encodePacket({ type: PacketType.ping, zxid: EPOCH + 2n }),
    inform(EPOCH + 2n),
  ];
  const scene = join(EPOCH + 1n, diff, ...packets);
  const sent: Buffer[] = [];
  scene.leader.on("data", (chunk: Buffer) => sent.push(chunk));
  await zxidsOf(scene);
  const reader = new JuteStream("sent", inChunks(Buffer.concat(sent)));
  const answers = [];
  while (await reader.fill(1)) answers.push(await readPacket(reader));
  const kept = new JuteWriter().long(7n).int(60_000).frame().subarray(4);
  expect(answers).toEqual([
    expect.objectContaining({ type: PacketType.observerInfo }),
    expect.objectContaining({ type: PacketType.ackEpoch, zxid: EPOCH + 1n }),
    { type: PacketType.ack, zxid: EPOCH, data: Buffer.alloc(0) },
    { type: PacketType.ack, zxid: EPOCH, data: Buffer.alloc(0) },
    { type: PacketType.ping, zxid: EPOCH + 2n, data: kept },
  ]);
});
