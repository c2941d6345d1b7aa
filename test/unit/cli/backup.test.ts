import { parseUntil } from "../../../cli/backup";

const NOW_MS = Date.parse("2030-02-01T00:00:00Z");

test("--until takes a hexadecimal zxid, or a time with its zone", () => {
  expect(parseUntil("0x1A00000042", NOW_MS)).toEqual({ zxid: 0x1a_0000_0042n });
  expect(parseUntil("2030-02-01T06:15:00.250+08:00", NOW_MS)).toEqual({
    timeMs: Date.parse("2030-01-31T22:15:00.250Z"),
  });
});

test.each(["1234", "2030-01-31T22:15:00", "2030-01-31", "yesterday", "2030-02-01T00:00:01Z"])(
  "--until refuses %s",
  (text) => expect(() => parseUntil(text, NOW_MS)).toThrow("[backup-until-invalid]"),
);
