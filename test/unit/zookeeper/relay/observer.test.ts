/** How an observer handles what leaders of each version send. The leader is fake: prepared packets over a socket. */
import { duplexPair, type Duplex } from "node:stream";
import { JuteWriter } from "../../../../core/zookeeper/protocol/client/jute";
import { JuteStream } from "../../../../core/zookeeper/protocol/files/jute-stream";
import type { Peer } from "../../../../core/zookeeper/relay/peers";
import { LeaderBehindError, TransactionGapError, Observer } from "../../../../core/zookeeper/relay/observer";
import { encodePacket, PacketType, readPacket } from "../../../../core/zookeeper/protocol/quorum-packet";
import { streamInChunks } from "../protocol/recorded";

const EPOCH = 5n << 32n;

function encodeTxn(zxid: bigint): Buffer {
  return new JuteWriter().long(1n).int(1).long(zxid).long(0n).int(-11).toFramedBytes().subarray(4);
}

interface FakeConnection {
  readonly observer: Promise<Observer>;
  /** The leader's end of the socket. */
  readonly leader: Duplex;
}

function joinFakeLeader(after: bigint, ...packets: readonly Buffer[]): FakeConnection {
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
const encodeInform = (zxid: bigint) => encodePacket({ type: PacketType.inform, zxid, data: encodeTxn(zxid) });
const encodeProposal = (zxid: bigint) =>
  encodePacket({ type: PacketType.proposal, zxid, data: encodeTxn(zxid) });
const encodeCommit = (zxid: bigint) => encodePacket({ type: PacketType.commit, zxid });

async function collectZxids({ observer, leader }: FakeConnection): Promise<number[]> {
  const zxids: number[] = [];
  leader.end();
  try {
    for await (const batch of (await observer).streamTransactions()) {
      zxids.push(...batch.map((payload) => Number(payload.readBigInt64BE(12) - EPOCH)));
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
      [
        encodeProposal(EPOCH + 2n),
        encodeCommit(EPOCH + 2n),
        encodeProposal(EPOCH + 3n),
        encodeCommit(EPOCH + 3n),
      ],
      [2, 3],
    ],
    [
      "without those that the observer already has",
      [encodeProposal(EPOCH + 1n), encodeCommit(EPOCH + 1n), encodeInform(EPOCH + 2n)],
      [2],
    ],
    [
      "when 3.4.5 sends both a proposal and an inform",
      [encodeProposal(EPOCH + 2n), encodeInform(EPOCH + 2n)],
      [2],
    ],
    ["without those that are only proposed", [encodeInform(EPOCH + 2n), encodeProposal(EPOCH + 3n)], [2]],
    [
      "across a change of epoch",
      [encodeInform(EPOCH + 2n), encodeInform((6n << 32n) + 1n)],
      [2, 2 ** 32 + 1],
    ],
  ])("%s", async (_, packets, zxids) => {
    expect(await collectZxids(joinFakeLeader(EPOCH + 1n, diff, ...packets))).toEqual(zxids);
  });

  it("and a missing transaction is reported as a gap", async () => {
    await expect(collectZxids(joinFakeLeader(EPOCH + 1n, diff, encodeInform(EPOCH + 3n)))).rejects.toThrow(
      "after 0x500000001",
    );
  });
});

test("a leader that no longer has the transactions in memory causes a gap error with its zxid", async () => {
  const { observer } = joinFakeLeader(
    EPOCH + 1n,
    encodePacket({ type: PacketType.snap, zxid: EPOCH + 900n }),
  );
  const gap = (await observer.catch((error: unknown) => error)) as TransactionGapError;
  expect(gap).toBeInstanceOf(TransactionGapError);
  expect(gap).toMatchObject({ after: EPOCH + 1n, leaderAt: EPOCH + 900n });
});

test("a leader that is behind the observer is refused, except at the start of an epoch", async () => {
  const cut = encodePacket({ type: PacketType.trunc, zxid: EPOCH - 3n });
  await expect(joinFakeLeader(EPOCH + 4n, cut).observer).rejects.toThrow(LeaderBehindError);
  expect(await collectZxids(joinFakeLeader(EPOCH, cut, encodeInform(EPOCH + 1n)))).toEqual([1]);
});

test("the observer acknowledges newLeader and upToDate, but never a proposal", async () => {
  const packets = [
    encodeProposal(EPOCH + 2n),
    encodePacket({ type: PacketType.newLeader, zxid: EPOCH }),
    encodePacket({ type: PacketType.upToDate, zxid: 0n }),
    encodePacket({ type: PacketType.ping, zxid: EPOCH + 2n }),
    encodeInform(EPOCH + 2n),
  ];
  const connection = joinFakeLeader(EPOCH + 1n, diff, ...packets);
  const sent: Buffer[] = [];
  connection.leader.on("data", (chunk: Buffer) => sent.push(chunk));
  await collectZxids(connection);
  const reader = new JuteStream("sent", streamInChunks(Buffer.concat(sent)));
  const answers = [];
  while (await reader.fill(1)) answers.push(await readPacket(reader));
  const kept = new JuteWriter().long(7n).int(60_000).toFramedBytes().subarray(4);
  expect(answers).toEqual([
    expect.objectContaining({ type: PacketType.observerInfo }),
    expect.objectContaining({ type: PacketType.ackEpoch, zxid: EPOCH + 1n }),
    { type: PacketType.ack, zxid: EPOCH, data: Buffer.alloc(0) },
    { type: PacketType.ack, zxid: EPOCH, data: Buffer.alloc(0) },
    { type: PacketType.ping, zxid: EPOCH + 2n, data: kept },
  ]);
});
