/**
 * Cuts a stream of bytes into packets. Each packet is its length as an int, and then that many bytes.
 *
 * Chunks are joined only when a packet is complete. Joining at every chunk would copy a large answer many times.
 */
export class Framer {
  private chunks: Buffer[] = [];
  private size = 0;

  /** @param limit the largest possible packet, in bytes. If a length is greater, the stream counts as damaged. */
  constructor(private readonly limit: number) {}

  /** Returns the packets that are complete with this chunk. Throws a RangeError for an impossible length. */
  push(chunk: Buffer): Buffer[] {
    this.chunks.push(chunk);
    this.size += chunk.length;
    const packets: Buffer[] = [];
    for (;;) {
      const length = this.peekPacketLength();
      if (length === undefined || this.size < 4 + length) return packets;
      const bytes = this.joinChunks();
      packets.push(bytes.subarray(4, 4 + length));
      const rest = bytes.subarray(4 + length);
      this.chunks = rest.length > 0 ? [rest] : [];
      this.size = rest.length;
    }
  }

  private peekPacketLength(): number | undefined {
    if (this.size < 4) return undefined;
    const first = this.chunks[0] as Buffer;
    const length = (first.length >= 4 ? first : this.joinChunks()).readInt32BE(0);
    if (length < 0 || length > this.limit) throw new RangeError(`a packet of ${length} bytes`);
    return length;
  }

  private joinChunks(): Buffer {
    const [only, ...others] = this.chunks;
    const bytes = only && others.length === 0 ? only : Buffer.concat(this.chunks, this.size);
    this.chunks = [bytes];
    return bytes;
  }
}
