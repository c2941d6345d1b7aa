/** Tests sending one stream to several readers, including readers that stop early or fail. */
import { once } from "node:events";
import { tee } from "../../../../core/zookeeper/server/data/tee";

const CHUNK = 1 << 20;

async function* chunks(count: number): AsyncGenerator<Buffer> {
  for (let at = 0; at < count; at++) yield Buffer.alloc(CHUNK, at);
}

function counter(): { bytes: number; read(bytes: AsyncIterable<Buffer>): Promise<void> } {
  const counted = {
    bytes: 0,
    async read(bytes: AsyncIterable<Buffer>) {
      for await (const chunk of bytes) counted.bytes += chunk.length;
    },
  };
  return counted;
}

test("gives every reader the whole stream without leaking listeners", async () => {
  const warned = once(process, "warning");
  const [one, two] = [counter(), counter()];
  await tee(chunks(40), [one.read, two.read]);
  expect([one.bytes, two.bytes]).toEqual([40 * CHUNK, 40 * CHUNK]);
  // Warnings are emitted on the next tick.
  const nothing = new Promise((resolve) => setImmediate(() => resolve("no warning")));
  expect(await Promise.race([warned, nothing])).toBe("no warning");
});

test("keeps feeding the other readers after one stops early", async () => {
  const all = counter();
  const first = async (bytes: AsyncIterable<Buffer>) => {
    for await (const _ of bytes) return;
  };
  await tee(chunks(8), [first, all.read]);
  expect(all.bytes).toBe(8 * CHUNK);
});

test("ends all readers with the error of a reader that fails", async () => {
  const failing = async (bytes: AsyncIterable<Buffer>) => {
    for await (const _ of bytes) throw new Error("not a snapshot");
  };
  await expect(tee(chunks(8), [counter().read, failing])).rejects.toThrow("not a snapshot");
});
