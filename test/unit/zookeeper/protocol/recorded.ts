/** Helpers that read the recorded files of real servers (see ../recorded/README.md) and stream them in chunks. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { decompressSnapshot } from "../../../../core/zookeeper/protocol/files/unpack";

export type Version =
  "3.4.5" | "3.4.14" | "3.5.9" | "3.7.1" | "3.7.1-snappy" | "3.9.3-gz" | "3.9.3-no-digest";

export function readRecordedFile(version: Version, name: string): Buffer {
  return gunzipSync(readFileSync(join(__dirname, "..", "recorded", version, `${name}.recorded.gz`)));
}

/** Streams a recorded snapshot, decompressed if its server compressed it. */
export function streamRecordedSnapshot(version: Version, name: string): AsyncIterable<Buffer> {
  return decompressSnapshot(name, streamInChunks(readRecordedFile(version, name), 500));
}

/** Streams the bytes in chunks, so that tests can make fields straddle chunk boundaries. */
export async function* streamInChunks(bytes: Buffer, size = 64 * 1024): AsyncGenerator<Buffer, void, void> {
  for (let offset = 0; offset < bytes.length; offset += size) yield bytes.subarray(offset, offset + size);
}

export async function collectBytes(bytes: AsyncIterable<Buffer>): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(bytes));
}

/** Adler-32 by its definition, one byte at a time. */
export function computeReferenceAdler32(bytes: Buffer): number {
  let a = 1;
  let b = 0;
  for (const byte of bytes) {
    a = (a + byte) % 65521;
    b = (b + a) % 65521;
  }
  return b * 65536 + a;
}

/** A log of small transactions with these zxids, as a server would write it, without padding. */
export function encodeLog(...zxids: readonly bigint[]): Buffer {
  const header = Buffer.alloc(16);
  header.write("ZKLG");
  header.writeInt32BE(2, 4);
  return Buffer.concat([header, ...zxids.map(encodeLogRecord)]);
}

function encodeLogRecord(zxid: bigint): Buffer {
  const bytes = Buffer.alloc(12 + 36 + 1);
  bytes.writeInt32BE(36, 8);
  bytes.writeBigInt64BE(zxid, 12 + 12);
  bytes.writeInt32BE(-10, 12 + 28);
  bytes.writeBigInt64BE(BigInt(computeReferenceAdler32(bytes.subarray(12, 48))));
  bytes[48] = 0x42;
  return bytes;
}
