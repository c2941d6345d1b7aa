/** Reads logs that a server is still writing. The host is fake and only has these files, as they grow. */
import { Readable } from "node:stream";
import type { Server } from "../../../../core/zookeeper/ensemble";
import { placeOf, readMissing, type Missing } from "../../../../core/zookeeper/live/gap";
import { logOf } from "../files/recorded";

const [FIRST, SECOND] = [5n << 32n, 6n << 32n];

/** @param versions the files in the folder at each listing. The last version stays */
function server(...versions: readonly Record<string, Buffer>[]): Server {
  let files: Record<string, Buffer> = {};
  let turn = 0;
  const host = {
    name: "zk-old1",
    async script() {
      files = versions[Math.min(turn++, versions.length - 1)] ?? {};
      const lines = Object.entries(files).map(([name, bytes]) => `${bytes.length} ${name}`);
      return { stdout: lines.join("\n") };
    },
    async readStream(path: string, { start = 0 } = {}) {
      return Readable.from([(files[path.split("/").at(-1) ?? ""] ?? Buffer.alloc(0)).subarray(start)]);
    },
  };
  return { name: host.name, host, folders: { log: "/data" } } as unknown as Server;
}

async function read(from: Server, missing: Missing) {
  const zxids: bigint[] = [];
  const reading = readMissing(from, missing);
  let step = await reading.next();
  for (; !step.done; step = await reading.next())
    zxids.push(...step.value.map((one) => one.readBigInt64BE(12)));
  return { zxids, end: step.value };
}

const log = (epoch: bigint, from: number, to: number) =>
  logOf(...Array.from({ length: to - from + 1 }, (_, at) => epoch + BigInt(from + at)));

test("what a leader has forgotten, over several logs and an election", async () => {
  const files = {
    "log.500000001": log(FIRST, 1, 9),
    "log.50000000a": log(FIRST, 10, 12),
    "log.600000001": log(SECOND, 1, 5),
  };
  expect(await read(server(files), { after: FIRST + 8n, upTo: SECOND + 2n })).toEqual({
    zxids: [FIRST + 9n, FIRST + 10n, FIRST + 11n, FIRST + 12n, SECOND + 1n, SECOND + 2n],
    end: undefined,
  });
  expect(await read(server(files), { after: SECOND + 4n })).toEqual({
    zxids: [SECOND + 5n],
    end: { log: "log.600000001", bytes: files["log.600000001"].length },
  });
});

test("a log that has not yet got what is committed is read on, and so is the next one", async () => {
  const growing = server(
    { "log.500000001": log(FIRST, 1, 3) },
    { "log.500000001": log(FIRST, 1, 3) },
    { "log.500000001": log(FIRST, 1, 5) },
    { "log.500000001": log(FIRST, 1, 5) },
    { "log.500000001": log(FIRST, 1, 5), "log.500000006": log(FIRST, 6, 7) },
  );
  const { zxids } = await read(growing, { after: FIRST + 1n, upTo: FIRST + 7n });
  expect(zxids.map((zxid) => Number(zxid - FIRST))).toEqual([2, 3, 4, 5, 6, 7]);
});

test("what follows a transaction whose place is known is read from there on", async () => {
  const before = { "log.500000001": log(FIRST, 1, 9) };
  const place = await placeOf(server(before), FIRST + 7n);
  expect(place).toEqual({ log: "log.500000001", bytes: log(FIRST, 1, 6).length });
  const damaged = Buffer.from(log(FIRST, 1, 11)).fill(1, 16, 100);
  const after = server({ "log.500000001": damaged, "log.600000001": log(SECOND, 1, 2) });
  const { zxids } = await read(after, { after: FIRST + 9n, from: place });
  expect(zxids).toEqual([FIRST + 10n, FIRST + 11n, SECOND + 1n, SECOND + 2n]);
  expect(await placeOf(server(before), FIRST + 10n)).toBeUndefined();
});

test("an epoch that has no transaction yet ends with the one before", async () => {
  const { zxids } = await read(server({ "log.500000001": log(FIRST, 1, 3) }), {
    after: FIRST + 2n,
    upTo: SECOND,
  });
  expect(zxids).toEqual([FIRST + 3n]);
});

test("what the server has deleted is lost, also where the next log begins an epoch", async () => {
  const next = "The server has deleted older logs. Begin again with a new snapshot.";
  for (const [name, epoch] of [
    ["log.500000007", FIRST + 6n],
    ["log.600000001", SECOND],
  ] as const) {
    await expect(read(server({ [name]: log(epoch, 1, 3) }), { after: FIRST + 2n })).rejects.toThrow(next);
  }
});
