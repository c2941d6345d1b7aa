/**
 * Adler-32, the checksum in ZooKeeper's snapshots and log records (`java.util.zip.Adler32`).
 *
 * Node has no Adler-32 of its own. We reduce the sums only once per 3 800 bytes. Within that many bytes, the second sum
 * stays below
 * 2^31, where V8 keeps plain integers. Reducing after each byte is ten times slower, and reducing later would give
 * wrong sums.
 */
const BASE = 65521;
/**
 * How many bytes are summed between reductions: the largest multiple of 8, n, with 255·n·(n+1)/2 + (n+1)·(BASE−1) below
 * 2^31.
 */
const BLOCK_BYTES = 3800;

/** The checksum of empty input. */
export const ADLER32_START = 1;

/**
 * Continues a checksum over more bytes.
 * @returns an unsigned 32-bit number
 */
export function adler32(checksum: number, bytes: Uint8Array): number {
  let a = checksum & 0xffff;
  let b = checksum >>> 16;
  const end = bytes.length;
  let offset = 0;
  while (offset < end) {
    const stop = Math.min(offset + BLOCK_BYTES, end);
    const unrolled = stop - ((stop - offset) & 7);
    for (; offset < unrolled; offset += 8) {
      b += a += bytes[offset]!;
      b += a += bytes[offset + 1]!;
      b += a += bytes[offset + 2]!;
      b += a += bytes[offset + 3]!;
      b += a += bytes[offset + 4]!;
      b += a += bytes[offset + 5]!;
      b += a += bytes[offset + 6]!;
      b += a += bytes[offset + 7]!;
    }
    for (; offset < stop; offset++) b += a += bytes[offset]!;
    a %= BASE;
    b %= BASE;
  }
  return ((b << 16) | a) >>> 0;
}
