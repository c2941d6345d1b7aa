/**
 * The packets that a leader and its followers exchange on the quorum port (`QuorumPacket`).
 *
 *     packet = int type · long zxid · buffer data · int n, n × {ustring scheme, ustring id}      (n −1: null)
 */
import { JuteWriter } from "./client/jute";
import type { JuteStream } from "./files/jute-stream";

export const PacketType = {
  request: 1,
  proposal: 2,
  ack: 3,
  commit: 4,
  ping: 5,
  revalidate: 6,
  inform: 8,
  commitAndActivate: 9,
  newLeader: 10,
  upToDate: 12,
  diff: 13,
  trunc: 14,
  snap: 15,
  observerInfo: 16,
  leaderInfo: 17,
  ackEpoch: 18,
  informAndActivate: 19,
} as const;

export interface QuorumPacket {
  readonly type: number;
  readonly zxid: bigint;
  readonly data: Buffer;
}

interface PacketToSend extends Pick<QuorumPacket, "type" | "zxid"> {
  /** @default none */
  readonly data?: Buffer;
  /** The identity of the sender. `super` passes every ACL. @default no identity */
  readonly as?: "super";
}

export function encodePacket({ type, zxid, data = EMPTY, as }: PacketToSend): Buffer {
  const packet = new JuteWriter(data.length + 64).int(type).long(zxid).buffer(data);
  if (as === undefined) packet.int(-1);
  else packet.int(1).string(as).string("");
  return packet.toFramedBytes().subarray(4);
}

/** Returns the writer's bytes without the length prefix, which only the client protocol has. */
export function toUnframedBytes(writer: JuteWriter): Buffer {
  return writer.toFramedBytes().subarray(4);
}

const EMPTY = Buffer.alloc(0);
const PACKET_DESCRIPTION = "a packet of the quorum port";

/**
 * Reads the next packet, whose data stays valid after later reads.
 * @throws BrokenFileError `truncated` if the connection ends in the middle of the packet
 */
export async function readPacket(reader: JuteStream): Promise<QuorumPacket> {
  await waitForBytes(reader, 16);
  const data = Math.max(0, reader.length(12, "a packet's data"));
  let size = 16 + data + 4;
  await waitForBytes(reader, size);
  // Skip the sender's identities (authinfo). Leaders send either none, or identities that are irrelevant here.
  for (let left = 2 * Math.max(0, reader.length(16 + data, "a list of names")); left > 0; left--) {
    await waitForBytes(reader, size + 4);
    size += 4 + Math.max(0, reader.length(size, "a name"));
  }
  await waitForBytes(reader, size);
  const { at, buffer } = reader;
  const packet = { type: reader.int(), zxid: reader.long(4), data: buffer.subarray(at + 16, at + 16 + data) };
  reader.skip(size);
  return packet;
}

/** Waits for `bytes` bytes, unless they are already buffered, as they are for most packets. */
async function waitForBytes(reader: JuteStream, bytes: number): Promise<void> {
  if (!reader.hasBytes(bytes)) await reader.requireBytes(bytes, PACKET_DESCRIPTION);
}
