import { crc32 } from "node:zlib";
import * as fc from "fast-check";
import { continueCrc32 } from "../../../../../core/zookeeper/protocol/files/crc32";

test("agrees with zlib for short and long ranges, from any earlier CRC", async () => {
  const bytes = fc.uint8Array({ maxLength: 600, size: "max" });
  await fc.assert(
    fc.property(fc.integer(), bytes, fc.nat(9), (previous, content, start) => {
      const buffer = Buffer.concat([Buffer.alloc(start), content, Buffer.from("after")]);
      expect(continueCrc32(previous, buffer, start, start + content.length) >>> 0).toBe(
        content.length > 0 ? crc32(content, previous >>> 0) : previous >>> 0,
      );
    }),
  );
});
