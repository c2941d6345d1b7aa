/**
 * A set of paths that may report false positives, and is queried without decoding a znode's path. `merge-snapshot.ts` uses
 * it to recognize cheaply the many znodes that the logs do not change.
 */
import { FNV_PRIME } from "./spill-file";
import type { ZnodeView } from "./znode";

const PATH_HASH_BITS = 20;

export class PathFilter {
  private readonly slots = new Uint8Array(1 << PATH_HASH_BITS);

  constructor(paths: Iterable<string>) {
    for (const path of paths) {
      const bytes = Buffer.from(path);
      this.slots[hashPath(bytes, 0, bytes.length)] = 1;
    }
  }

  mayHave({ buffer, pathStart, pathEnd }: ZnodeView): boolean {
    return this.slots[hashPath(buffer, pathStart, pathEnd)] === 1;
  }
}

/**
 * Hashes only ASCII characters, because those are the same in a path and in its bytes, even if the bytes are not valid
 * UTF-8.
 */
function hashPath(bytes: Buffer, start: number, end: number): number {
  let hash = 0;
  for (let offset = start; offset < end; offset++) {
    const byte = bytes[offset] ?? 0;
    if (byte < 0x80) hash = Math.imul(hash ^ byte, FNV_PRIME);
  }
  return hash & ((1 << PATH_HASH_BITS) - 1);
}
