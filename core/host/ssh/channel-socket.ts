/**
 * Makes a forwarded connection behave like other streams of Node.
 *
 * An SSH channel does not report a lost connection as an error. It does not call back for a write after it was closed,
 * and its `destroy` waits for the other side. Protocol clients that use it directly would wait forever.
 */
import { Duplex } from "node:stream";
import type { SshChannel } from "./transport";

export class ChannelSocket extends Duplex {
  /** @param lost aborted when the SSH connection is lost. Its reason becomes this stream's error. */
  constructor(
    private readonly channel: SshChannel,
    private readonly lost: AbortSignal,
  ) {
    super({ highWaterMark: 256 * 1024, allowHalfOpen: true });
    lost.addEventListener("abort", this.onLost);
    channel.on("error", (error: Error) => this.destroy(error));
    channel.on("data", (chunk: Buffer) => {
      if (!this.push(chunk)) channel.pause();
    });
    channel.on("end", () => {
      // Ignore the "end" that the channel emits for a lost SSH connection, so that readers get the error that follows.
      if (!lost.aborted) this.push(null);
    });
    channel.on("close", () => {
      if (lost.aborted) this.destroy(lost.reason as Error);
      else if (!this.writableFinished)
        this.destroy(this.readableEnded ? undefined : new Error("closed by the other side"));
    });
    channel.pause();
  }

  override _read(): void {
    this.channel.resume();
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, callback: (error?: Error | null) => void): void {
    this.channel.write(chunk, callback);
  }

  override _final(callback: (error?: Error | null) => void): void {
    this.channel.end();
    callback();
  }

  override _destroy(error: Error | null, callback: (error: Error | null) => void): void {
    this.lost.removeEventListener("abort", this.onLost);
    // Drain the channel, because it never reports its end while data is unread.
    this.channel.removeAllListeners("data").resume();
    this.channel.close();
    callback(error);
  }

  // No-ops, which exist only because Node's HTTP client calls both methods on its socket.
  setKeepAlive(): this {
    return this;
  }

  setNoDelay(): this {
    return this;
  }

  private readonly onLost = () => this.destroy(this.lost.reason as Error);
}
