/** Sends one stream to several readers at the pace of the slowest. A file is read once and never held as a whole. */
import { PassThrough } from "node:stream";

/**
 * Every reader gets all of `source`, or stops early if it has seen enough. If one reader fails, the others end with its
 * error. So a file that is checked while it is written is never half checked or half written.
 */
export async function tee(
  source: AsyncIterable<Buffer>,
  readers: readonly ((bytes: AsyncIterable<Buffer>) => Promise<void>)[],
): Promise<void> {
  const pipes = readers.map(() => new PassThrough({ highWaterMark: 1 << 20 }).on("error", () => undefined));
  const pump = async () => {
    for await (const chunk of source) {
      await Promise.all(pipes.map((pipe) => send(pipe, chunk)));
    }
    for (const pipe of pipes) if (!pipe.destroyed) pipe.end();
  };
  const stop = (error: unknown) => {
    for (const pipe of pipes) pipe.destroy(error instanceof Error ? error : new Error(String(error)));
    throw error;
  };
  const all = [pump(), ...readers.map((reader, index) => reader(pipes[index] as PassThrough))];
  const settled = await Promise.allSettled(all.map((one) => one.catch(stop)));
  // The first failure made the others fail, so we report that one.
  const failed = settled.find((one): one is PromiseRejectedResult => one.status === "rejected");
  if (failed) throw failed.reason;
}

async function send(pipe: PassThrough, chunk: Buffer): Promise<void> {
  failIfErrored(pipe);
  if (pipe.destroyed || pipe.write(chunk)) return;
  // Not `once`: only one of the two events comes, and the listener for the other would stay after each chunk.
  await new Promise<void>((resolve) => {
    const settled = () => {
      pipe.off("drain", settled).off("close", settled);
      resolve();
    };
    pipe.on("drain", settled).on("close", settled);
  });
  failIfErrored(pipe);
}

/** A reader that stops early destroys its pipe with an AbortError. That is not a failure. */
function failIfErrored(pipe: PassThrough): void {
  if (pipe.errored && pipe.errored.name !== "AbortError") throw pipe.errored;
}
