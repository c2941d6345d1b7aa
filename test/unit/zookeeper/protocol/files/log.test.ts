import * as fc from "fast-check";
import { continueLogValidation, validateLog } from "../../../../../core/zookeeper/protocol/files/log";
import { streamInChunks, encodeLog, readRecordedFile } from "../recorded";

const validateLogBytes = (bytes: Buffer, size?: number) =>
  validateLog("host:log.1", streamInChunks(bytes, size));

describe("a log of each version", () => {
  it.each([
    ["3.4.14", "log.1", 0x1n, 0x35n, 53],
    ["3.4.14", "log.4c", 0x4cn, 0x4dn, 2],
    ["3.7.1", "log.1", 0x1n, 0x39n, 57],
    ["3.7.1", "log.3a", 0x3an, 0x51n, 24],
  ] as const)("%s %s ends clean", async (version, name, firstZxid, lastZxid, records) => {
    for (const size of [1 << 16, 333]) {
      const verdict = await validateLogBytes(readRecordedFile(version, name), size);
      expect(verdict).toMatchObject({ firstZxid, lastZxid, records, end: { kind: "clean" }, jumps: [] });
    }
  });

  it("continues from an earlier verdict by reading only the tail", async () => {
    const bytes = readRecordedFile("3.7.1", "log.3a");
    const whole = await validateLogBytes(bytes);
    for (const cut of [0, 10, 16, 500, 1234, 2452, 9000]) {
      const earlier = await validateLogBytes(bytes.subarray(0, cut));
      expect(
        await continueLogValidation(earlier, streamInChunks(bytes.subarray(earlier.usedBytes), 700)),
      ).toEqual(whole);
    }
  });
});

describe("damage", () => {
  const full = readRecordedFile("3.4.14", "log.41");
  const used = 1058;
  const bytes = full.subarray(0, used);

  it("is a torn or clean end wherever the file is cut, with nothing good lost", async () => {
    for (let length = 0; length <= used; length++) {
      const verdict = await validateLogBytes(bytes.subarray(0, length));
      const { kind } = verdict.end;
      if (length < 16) expect(kind).toBe("no-header");
      // A cut that leaves only zeros of a record counts as clean: the leading zeros of a checksum look like the padding
      // of a log.
      else
        expect(kind).toBe(
          bytes.subarray(verdict.usedBytes, length).every((byte) => byte === 0) ? "clean" : "torn",
        );
      if (verdict.end.kind === "torn") expect(verdict.end).toMatchObject({ offset: verdict.usedBytes });
      if (verdict.records > 0) expect(verdict.lastZxid).toBe(0x40n + BigInt(verdict.records));
    }
  });

  it("is a torn end if zeros follow the cut", async () => {
    const cut = Buffer.concat([bytes.subarray(0, used - 20), Buffer.alloc(9000)]);
    const verdict = await validateLogBytes(cut, 300);
    expect(verdict).toMatchObject({ records: 10, lastZxid: 0x4an, end: { kind: "torn" } });
  });

  it("in any byte before the last record is corruption, not an end", async () => {
    const lastStart = (await validateLogBytes(bytes.subarray(0, used - 1))).usedBytes;
    for (let at = 16; at < lastStart; at++) {
      const flipped = Buffer.from(full);
      flipped[at] = flipped[at]! ^ 0x10;
      expect({ at, end: (await validateLogBytes(flipped)).end.kind }).toEqual({ at, end: "corrupt" });
    }
  });

  it("in any byte of the last record is never passed as clean", async () => {
    const lastStart = (await validateLogBytes(bytes.subarray(0, used - 1))).usedBytes;
    for (let at = lastStart; at < used; at++) {
      const flipped = Buffer.from(full);
      flipped[at] = flipped[at]! ^ 0x10;
      const verdict = await validateLogBytes(flipped);
      expect({ at, records: verdict.records, clean: verdict.end.kind === "clean" }).toEqual({
        at,
        records: 10,
        clean: false,
      });
    }
  });

  it("behind the padding is corruption", async () => {
    const late = Buffer.concat([full, Buffer.from("x")]);
    expect(await validateLogBytes(late, 1000)).toMatchObject({ records: 11, end: { kind: "corrupt" } });
  });

  it("of any kind gives a verdict", async () => {
    const damage = fc.array(fc.tuple(fc.nat(used - 1), fc.integer({ min: 0, max: 255 })), { maxLength: 8 });
    await fc.assert(
      fc.property(damage, fc.nat(used), async (bytesToSet, length) => {
        const damaged = Buffer.from(bytes);
        for (const [at, value] of bytesToSet) damaged[at] = value;
        const verdict = await validateLogBytes(damaged.subarray(0, length), 100);
        expect(verdict.usedBytes).toBeLessThanOrEqual(length);
      }),
      { numRuns: 300 },
    );
  });

  it("is reported as bad-magic for a file that is not a log", async () => {
    const verdict = await validateLogBytes(readRecordedFile("3.7.1", "snapshot.0"));
    expect(verdict.end).toMatchObject({ kind: "corrupt", broken: { kind: "bad-magic" } });
  });
});

it("reports gaps, repeats and new epochs", async () => {
  const verdict = await validateLogBytes(
    encodeLog(1n, 2n, 5n, 5n, 0x1_0000_0001n, 0x3_0000_0001n, 0x4_0000_0002n),
  );
  expect(verdict.jumps.map(({ kind, to }) => [kind, to])).toEqual([
    ["gap", 5n],
    ["backwards", 5n],
    ["new-epoch", 0x1_0000_0001n],
    ["new-epoch", 0x3_0000_0001n],
    ["gap", 0x4_0000_0002n],
  ]);
});
