import { refitSnapshot, describeSnapshot } from "../../../../core/zookeeper/protocol/files/refit-snapshot";
import { dumpSnapshot, type DumpedZnode } from "./dump";
import { BrokenFile } from "../../../../core/zookeeper/protocol/files/broken-file";
import { readSnapshot, sessionsIn } from "../../../../core/zookeeper/protocol/files/snapshot";
import { collect, inChunks, recorded } from "./recorded";

async function dump(bytes: Buffer): Promise<DumpedZnode[]> {
  const nodes: DumpedZnode[] = [];
  for await (const node of dumpSnapshot("s", inChunks(bytes))) nodes.push(node);
  return nodes;
}

describe("a rewritten snapshot", () => {
  it.each([500, 65536])("holds every znode and session, unchanged (chunks of %d)", async (size) => {
    const bytes = recorded("3.7.1", "snapshot.51");
    const refit = refitSnapshot("s", inChunks(bytes, size));
    const written = await collect(refit.bytes);
    const result = refit.result();

    expect(await dump(written)).toEqual(await dump(bytes));
    const { summary, seal } = await describeSnapshot("refit", inChunks(written));
    expect(summary).toEqual(result.written);
    // This is the format of 3.4, which every version reads.
    expect(seal).toEqual({ treeBytes: written.length, treeDigest: undefined });
    expect(result).toMatchObject({ written: { sessions: 1, ephemerals: { count: 5 } } });
    expect(await sessionsIn("refit", inChunks(written, size))).toEqual(
      await sessionsIn("s", inChunks(bytes)),
    );
    // A real 3.7.1 server logged this digest when it loaded the same snapshot.
    expect(summary.digest).toBe("144500511864");
  });
});

it("replaces the membership, and returns the previous membership", async () => {
  const refit = refitSnapshot("s", inChunks(recorded("3.7.1", "snapshot.51")), {
    membership: "server.1=new",
  });
  const nodes = await dump(await collect(refit.bytes));
  const config = nodes.find(({ path }) => path === "/zookeeper/config");
  expect(config).toMatchObject({ dataBytes: "server.1=new".length, kind: "persistent" });
  expect(refit.result().membershipBefore).toBe("");
  expect(refit.result().written.digest).toBe("144500511864");
});

it("applies mapSessionTimeout to each session", async () => {
  const timeoutsIn = async (bytes: AsyncIterable<Buffer>) => {
    const timeouts: number[] = [];
    await readSnapshot("s", bytes, { onSession: (_, timeoutMs) => void timeouts.push(timeoutMs) });
    return timeouts;
  };
  const bytes = () => inChunks(recorded("3.7.1", "snapshot.51"));
  const [before = 0] = await timeoutsIn(bytes());
  const doubled = refitSnapshot("s", bytes(), { mapSessionTimeout: (timeoutMs) => 2 * timeoutMs });
  expect(await timeoutsIn(doubled.bytes)).toEqual([2 * before]);
});

it("rewriting a 3.4.14 snapshot a second time changes nothing", async () => {
  const once = refitSnapshot("s", inChunks(recorded("3.4.14", "snapshot.4a")));
  const first = await collect(once.bytes);
  const twice = refitSnapshot("s", inChunks(first));
  expect((await collect(twice.bytes)).equals(first)).toBe(true);
});

it("the output is never sealed when the input was cut short", async () => {
  const bytes = recorded("3.7.1", "snapshot.51");
  const refit = refitSnapshot("s", inChunks(bytes.subarray(0, bytes.length - 1)));
  await expect(collect(refit.bytes)).rejects.toThrow(BrokenFile);
  expect(() => refit.result()).toThrow("not read to its end");
});
