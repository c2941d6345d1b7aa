/**
 * Judges the end of a log: is the place where a server would stop reading really the end?
 *
 * A power cut leaves a cut-off record at the very end. That record was never acknowledged. But if a good record, or
 * anything except zeros, follows the damaged bytes, there are acknowledged writes that the server would silently skip.
 * So we accept a torn end only after we have looked at everything behind it.
 */
import { ADLER32_START, adler32 } from "./adler32";
import type { BrokenFile } from "./broken-file";
import type { JuteStream } from "./jute-stream";

/** Bytes before a record's payload: its Adler-32 and its length. */
export const FRAME_BYTES = 12;
/** Bytes of the smallest payload. */
export const TXN_HEADER_BYTES = 32;
/** The byte behind each payload. */
export const END_OF_RECORD = 0x42;

export type LogEnd =
  /** Zeros or the end of the file right behind the last record. */
  | { readonly kind: "clean" }
  /** Part of a record at the very end: `droppedBytes` is its size up to the last byte that is not zero. */
  | { readonly kind: "torn"; readonly offset: number; readonly droppedBytes: number }
  /** Shorter than a file header, for example empty. A server does not start with such a log. */
  | { readonly kind: "no-header" }
  | { readonly kind: "corrupt"; readonly broken: BrokenFile };

const ZEROS = Buffer.alloc(64 * 1024);

/**
 * Judges what follows the last good record.
 * @param broken how many bytes may belong to a cut-off record; all bytes after them must be zero
 */
export async function endOf(reader: JuteStream, broken: number): Promise<LogEnd> {
  const offset = reader.position;
  const rest = reader.buffer.subarray(reader.at);
  const inside = findRecord(rest);
  if (inside >= 0) {
    return corrupt(
      reader.broken("bad-structure", {
        found: `a damaged record, and a good one ${inside} bytes on`,
        expected: "good records",
      }),
    );
  }
  const droppedBytes = lengthWithoutZeros(rest);
  if (droppedBytes > broken) return corruptPadding(reader, broken);
  reader.skip(rest.length);
  while (await reader.fill(1)) {
    const chunk = reader.buffer.subarray(reader.at);
    if (lengthWithoutZeros(chunk) > 0) return corruptPadding(reader, 0);
    reader.skip(chunk.length);
  }
  return droppedBytes === 0 ? { kind: "clean" } : { kind: "torn", offset, droppedBytes };
}

function corruptPadding(reader: JuteStream, offset: number): LogEnd {
  return corrupt(
    reader.broken("bad-structure", {
      found: "data behind the end of the log",
      expected: "zeros or the end of the file",
      offset,
    }),
  );
}

/** The end of a damaged log. */
export function corrupt(broken: BrokenFile): LogEnd {
  return { kind: "corrupt", broken };
}

/** Bytes up to the last one that is not zero. */
function lengthWithoutZeros(bytes: Buffer): number {
  let end = bytes.length;
  while (end >= ZEROS.length && bytes.compare(ZEROS, 0, ZEROS.length, end - ZEROS.length, end) === 0)
    end -= ZEROS.length;
  while (end > 0 && bytes[end - 1] === 0) end--;
  return end;
}

/** Offset of a whole, good record behind the first byte; −1 when there is none. A torn end holds none. */
export function findRecord(bytes: Buffer): number {
  const last = lengthWithoutZeros(bytes) - FRAME_BYTES - TXN_HEADER_BYTES - 1;
  for (let at = 1; at <= last; at++) {
    // An Adler-32 in a long: four zero bytes, then the sum, which is never zero.
    if (bytes[at] !== 0 || bytes.readUInt32BE(at) !== 0) continue;
    const length = bytes.readInt32BE(at + 8);
    const end = at + FRAME_BYTES + length;
    if (length < TXN_HEADER_BYTES || end >= bytes.length || bytes[end] !== END_OF_RECORD) continue;
    if (adler32(ADLER32_START, bytes.subarray(at + FRAME_BYTES, end)) === bytes.readUInt32BE(at + 4))
      return at;
  }
  return -1;
}
