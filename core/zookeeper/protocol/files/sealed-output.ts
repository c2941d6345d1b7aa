/**
 * Collects the bytes of a snapshot that is being written (`snapshot-rewriter.ts`), and ends them with their seal. The
 * caller takes the bytes out in chunks, so the whole snapshot is never in memory.
 *
 * Most znodes are unchanged records that lie next to each other in the input. They are not copied one by one: a run of
 * adjacent records becomes one slice of the input's buffer.
 */
import { adler32, ADLER32_START } from "./adler32";
import { SEAL_BYTES, SNAPSHOT_END_MARK } from "./snapshot-trailer";
import type { ZnodeView } from "./znode";

export class SealedOutput {
  /** The number of bytes that {@link take} has returned so far. */
  takenBytes = 0;
  /** The checksum of those bytes. */
  private takenChecksum = ADLER32_START;
  /** The bytes that have not been taken yet, except for {@link openSlice}, which follows them. */
  private readonly parts: Buffer[] = [encodeFileHeader()];
  /** The current run of adjacent records, which the next znode may still extend. */
  private openSlice: { readonly buffer: Buffer; readonly start: number; end: number } | undefined;

  append(bytes: Buffer): void {
    this.closeSlice();
    this.parts.push(bytes);
  }

  appendZnode({ buffer, start, end }: ZnodeView): void {
    if (this.openSlice?.buffer === buffer && this.openSlice.end === start) {
      this.openSlice.end = end;
      return;
    }
    this.closeSlice();
    this.openSlice = { buffer, start, end };
  }

  /** Ends the tree, and appends the checksum of all bytes up to there, which a server verifies when it loads the file. */
  seal(): void {
    this.append(SNAPSHOT_END_MARK);
    const totalChecksum = this.parts.reduce((checksum, part) => adler32(checksum, part), this.takenChecksum);
    this.append(encodeSeal(totalChecksum));
  }

  /** Removes and returns the bytes that were appended since the last call. */
  take(): Buffer {
    this.closeSlice();
    const parts = this.parts.splice(0);
    const chunk = parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts);
    this.takenChecksum = adler32(this.takenChecksum, chunk);
    this.takenBytes += chunk.length;
    return chunk;
  }

  private closeSlice(): void {
    if (!this.openSlice) return;
    const { buffer, start, end } = this.openSlice;
    this.parts.push(buffer.subarray(start, end));
    this.openSlice = undefined;
  }
}

/** Encodes the snapshot header with dbid −1, as every server writes it. */
function encodeFileHeader(): Buffer {
  const bytes = Buffer.alloc(16);
  bytes.write("ZKSN", "latin1");
  bytes.writeInt32BE(2, 4);
  bytes.writeBigInt64BE(-1n, 8);
  return bytes;
}

function encodeSeal(checksum: number): Buffer {
  const seal = Buffer.alloc(SEAL_BYTES);
  const markOffset = seal.writeBigInt64BE(BigInt(checksum));
  SNAPSHOT_END_MARK.copy(seal, markOffset);
  return seal;
}
