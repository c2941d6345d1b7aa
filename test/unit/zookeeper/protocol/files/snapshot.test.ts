import * as fc from "fast-check";
import { adler32 } from "../../../../../core/zookeeper/protocol/files/adler32";
import { summarizeSnapshot } from "../../../../../core/zookeeper/protocol/files/rewrite-snapshot";
import { dumpSnapshot, type DumpedZnode } from "../dump-snapshot";
import { validateSnapshot, readSessionIds } from "../../../../../core/zookeeper/protocol/files/snapshot";
import { decompressSnapshot } from "../../../../../core/zookeeper/protocol/files/unpack";
import { classifyZnode } from "../../../../../core/zookeeper/protocol/files/znode";
import {
  streamInChunks,
  streamRecordedSnapshot,
  readRecordedFile,
  computeReferenceAdler32,
} from "../recorded";

const validateSnapshotBytes = (bytes: Buffer, size?: number) =>
  validateSnapshot("host:snapshot.1", streamInChunks(bytes, size));

describe("digest", () => {
  it.each([
    ["snapshot.0", "1371985504"],
    ["snapshot.39", "108676597292"],
    ["snapshot.51", "144500511864"],
  ])("of %s is what 3.7.1 logged when it loaded that tree", async (name, digest) => {
    const { summary, seal } = await summarizeSnapshot(name, streamInChunks(readRecordedFile("3.7.1", name)));
    expect(summary.digest).toBe(digest);
    if (seal.treeDigest?.zxid) expect(seal.treeDigest.digest.toString()).toBe(digest);
  });

  it.each([
    ["3.7.1-snappy", "snapshot.1a.snappy"],
    ["3.7.1-snappy", "snapshot.2e.snappy"],
    ["3.9.3-gz", "snapshot.1a.gz"],
    ["3.9.3-gz", "snapshot.2e.gz"],
  ] as const)("of %s, %s equals the digest that its server wrote after the tree", async (version, name) => {
    const { summary, seal } = await summarizeSnapshot(name, streamRecordedSnapshot(version, name));
    expect(seal.treeDigest?.digest.toString()).toBe(summary.digest);
  });
});

describe("a snapshot of each version", () => {
  it("is summarized: 3.7.1", async () => {
    const { summary, seal } = await summarizeSnapshot(
      "s",
      streamInChunks(readRecordedFile("3.7.1", "snapshot.51"), 1000),
    );
    expect(seal).toMatchObject({ treeBytes: 206984, treeDigest: { zxid: 0x51n } });
    expect(summary).toMatchObject({
      znodes: 70,
      sessions: 1,
      maxZxid: 0x50n,
      largest: { path: "/app/big", bytes: 200000 },
      containers: { count: 1, paths: ["/app/container"] },
      ttls: { count: 1, paths: ["/app/ttl"] },
    });
    expect(summary.ephemerals.count).toBe(5);
  });

  it("is summarized: 3.4.14, fuzzy", async () => {
    const { summary, seal } = await summarizeSnapshot(
      "s",
      streamInChunks(readRecordedFile("3.4.14", "snapshot.4a")),
    );
    expect(seal.treeDigest).toBeUndefined();
    expect(summary).toMatchObject({ znodes: 66, sessions: 2, maxZxid: 0x4bn });
  });

  it("is dumped with data, ACL and stat", async () => {
    const nodes = new Map<string, DumpedZnode>();
    const dump = dumpSnapshot("s", streamInChunks(readRecordedFile("3.7.1", "snapshot.51"), 777));
    for await (const node of dump) nodes.set(node.path, node);
    expect(nodes.size).toBe(70);
    expect(nodes.get("/app/null")).toMatchObject({
      dataSha256: null,
      acl: [{ perms: 1, scheme: "world", id: "anyone" }],
    });
    expect(nodes.get("/app/überräschung-数据")).toMatchObject({ dataBytes: 6, kind: "persistent" });
    expect(nodes.get("/app/acl")?.acl?.map((acl) => acl.scheme)).toEqual(["world", "digest", "ip"]);
    expect(nodes.get("/app/live/e0")?.kind).toBe("ephemeral");
    expect(nodes.get("/app")?.stat).toMatchObject({ version: 5 });
  });

  it("reads the same in chunks of any size", async () => {
    const bytes = readRecordedFile("3.7.1", "snapshot.39");
    const whole = await summarizeSnapshot("s", streamInChunks(bytes));
    for (const size of [97, 4096, bytes.length]) {
      expect(await summarizeSnapshot("s", streamInChunks(bytes, size))).toEqual(whole);
    }
    const small = readRecordedFile("3.7.1", "snapshot.0");
    expect(await summarizeSnapshot("s", streamInChunks(small, 1))).toEqual(
      await summarizeSnapshot("s", streamInChunks(small)),
    );
  });

  it("recognizes the ephemerals of 3.4.5, whose session ids resemble TTL markers", async () => {
    const { summary } = await summarizeSnapshot(
      "s",
      streamInChunks(readRecordedFile("3.4.5", "snapshot.16")),
    );
    expect(summary).toMatchObject({ ephemerals: { count: 3 }, ttls: { count: 0 }, sessions: 1 });
    const sessions = await readSessionIds("s", streamInChunks(readRecordedFile("3.4.5", "snapshot.16")));
    expect(sessions.map((id) => BigInt.asUintN(64, id) >> 56n)).toEqual([0xffn]);
  });

  it("is read to its end if 3.9 wrote no digest, and is a valid 3.4 snapshot when cut after its tree", async () => {
    const bytes = readRecordedFile("3.9.3-no-digest", "snapshot.2c");
    const { summary, seal } = await summarizeSnapshot("s", streamInChunks(bytes));
    expect(seal).toEqual({ treeBytes: bytes.length - 21, treeDigest: undefined });
    const cut = await summarizeSnapshot("s", streamInChunks(bytes.subarray(0, seal.treeBytes)));
    expect(cut).toEqual({ summary, seal });
  });

  it.each([
    ["3.9.3-gz", "snapshot.2e.gz"],
    ["3.7.1-snappy", "snapshot.2e.snappy"],
  ] as const)(
    "is reported as broken if its compressed form (%s) is truncated or damaged",
    async (version, name) => {
      const bytes = readRecordedFile(version, name);
      const validateCompressedSnapshot = (packed: Buffer) =>
        validateSnapshot(name, decompressSnapshot(name, streamInChunks(packed, 500)));
      expect(await validateCompressedSnapshot(bytes)).toMatchObject({ complete: true });
      for (const length of [0, 3, 100, bytes.length - 12])
        expect(await validateCompressedSnapshot(bytes.subarray(0, length))).toMatchObject({
          broken: { kind: "truncated" },
        });
      const wrong = await validateCompressedSnapshot(Buffer.from("this is not compressed at all"));
      expect(wrong).toMatchObject({ complete: false, broken: { kind: "bad-compression" } });
    },
  );
});

describe("damage", () => {
  it("is found at every truncation, except at the length that 3.4 would have written", async () => {
    const bytes = readRecordedFile("3.7.1", "snapshot.0");
    for (let length = 0; length < bytes.length; length++) {
      const verdict = await validateSnapshotBytes(bytes.subarray(0, length));
      if (length === bytes.length - 33)
        expect(verdict).toMatchObject({ complete: true, seal: { treeBytes: length } });
      // Cut here, the file is as long as a 3.9 snapshot without a digest, so it fails on the checksum rather than as
      // truncated.
      else if (length === bytes.length - 12)
        expect(verdict).toMatchObject({ complete: false, broken: { kind: "bad-checksum" } });
      else expect(verdict).toMatchObject({ complete: false, broken: { kind: "truncated", offset: length } });
    }
  });

  it("is found at every flipped byte", async () => {
    const bytes = readRecordedFile("3.7.1", "snapshot.0");
    for (let at = 0; at < bytes.length; at++) {
      const flipped = Buffer.from(bytes);
      flipped[at] = flipped[at]! ^ 0x41;
      expect({ at, complete: (await validateSnapshotBytes(flipped)).complete }).toEqual({
        at,
        complete: false,
      });
    }
  });

  it("never makes the reader throw anything else, or allocate a length read from the file", async () => {
    const bytes = readRecordedFile("3.4.14", "snapshot.3f").subarray(0, 4000);
    const damage = fc.array(fc.tuple(fc.nat(3999), fc.integer({ min: 0, max: 255 })), {
      minLength: 1,
      maxLength: 8,
    });
    await fc.assert(
      fc.property(damage, async (bytesToSet) => {
        const damaged = Buffer.from(bytes);
        for (const [at, value] of bytesToSet) damaged[at] = value;
        expect((await validateSnapshotBytes(damaged, 512)).complete).toBe(false);
      }),
      { numRuns: 200 },
    );
  });

  it("is reported for a file of another type and for an implausible length", async () => {
    expect(await validateSnapshotBytes(readRecordedFile("3.7.1", "log.3a"))).toMatchObject({
      broken: { kind: "bad-magic", offset: 0 },
    });
    const bytes = Buffer.from(readRecordedFile("3.7.1", "snapshot.0"));
    bytes.writeInt32BE(0x7fff_ffff, 40);
    expect(await validateSnapshotBytes(bytes)).toMatchObject({
      broken: { kind: "bad-structure", offset: 40 },
    });
  });
});

it("computes Adler-32 as defined, also incrementally", async () => {
  const bytes = fc.uint8Array({ maxLength: 9000 }).map((array) => Buffer.from(array));
  await fc.assert(
    fc.property(bytes, fc.nat(), (buffer, cut) => {
      const middle = buffer.length === 0 ? 0 : cut % buffer.length;
      const first = adler32(1, buffer.subarray(0, middle));
      expect(adler32(first, buffer.subarray(middle, buffer.length))).toBe(computeReferenceAdler32(buffer));
    }),
    { numRuns: 50 },
  );
  const worst = Buffer.alloc(100_000, 0xff);
  for (const large of [worst, Buffer.alloc(200_000, "znode 1234")])
    for (const middle of [0, 20_000, 65_521, 99_000]) {
      const first = adler32(1, large.subarray(0, middle));
      expect(adler32(first, large.subarray(middle))).toBe(computeReferenceAdler32(large));
    }
});

it.each([
  ["persistent", 0n],
  ["ephemeral", 0x100002a2ef30000n],
  ["ephemeral", 0x800002a2ef30000n << 4n],
  ["ephemeral", 0xff0102a2ef300000n],
  ["container", 0x8000000000000000n],
  ["ttl", 0xff00000000000001n],
  ["ttl353", 0x80000000000003e8n],
] as const)("classifies a znode as %s if its owner is %s", (kind, owner) => {
  const signed = BigInt.asIntN(64, owner);
  expect(classifyZnode(Number(signed >> 32n), Number(BigInt.asIntN(32, signed)))).toBe(kind);
});
