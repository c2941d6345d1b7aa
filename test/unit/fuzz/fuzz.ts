/**
 * Fuzzing helpers. Any input must be either parsed or refused with a user-facing error, within a time limit.
 *
 * `npm run fuzz` tries 10 000 cases of each kind, with its own seed, which it prints. The unit tests try only some.
 */
import * as fc from "fast-check";
import { MigrationError } from "../../../core/engine/errors";
import { EditError } from "../../../core/editors/errors";

const RUNS = Number(process.env["PULUMI_ZOOKEEPER_FUZZ_RUNS"] ?? "60");
const SEED = Number(process.env["PULUMI_ZOOKEEPER_FUZZ_SEED"] ?? "371");
/** The time limit for one fuzz case: generous enough for a busy machine, but exceeded by hangs and superlinear parsing. */
const CASE_TIMEOUT_MS = 20_000;

jest.setTimeout(CASE_TIMEOUT_MS + RUNS * 100);

/** Calls `action` with many generated inputs, and fails if it times out or throws anything but a user-facing error. */
export async function expectNoCrash<T>(input: fc.Arbitrary<T>, action: (input: T) => unknown): Promise<void> {
  let cases = 0;
  await fc.assert(
    fc.property(input, async (value) => {
      cases++;
      try {
        await action(value);
      } catch (error) {
        if (!(error instanceof MigrationError || error instanceof EditError)) throw error;
      }
    }),
    { numRuns: RUNS, seed: SEED, plugins: [fc.timeout(CASE_TIMEOUT_MS)] },
  );
  expect(cases).toBeGreaterThanOrEqual(RUNS);
}

/** Text fragments with a special meaning in shells, parsers or table output, for insertion into fuzzed input. */
export const HOSTILE_FRAGMENTS = [
  ..."\0 \n \r \t \x1b[31m | || & ; $(touch /pwned) `touch /pwned` ' \" \\ < > { } [ ] ( ) = # % ^ ~ * ? - --".split(
    " ",
  ),
  ..."0 -1 1e309 0x NaN 99999999999999999999 节点 \u2028 \ufeff \u0000 __proto__ constructor ERR_OK ERR_X".split(
    " ",
  ),
  " ",
];

/** Generates variants of the recorded texts in `corpus`, with pieces deleted, duplicated or inserted. */
export function arbitraryMangledText(corpus: readonly string[]): fc.Arbitrary<string> {
  const cut = fc.record({
    at: fc.double({ min: 0, max: 1, noNaN: true }),
    length: fc.nat(40),
    put: fc.oneof(fc.constantFrom(...HOSTILE_FRAGMENTS, ""), fc.string({ maxLength: 12, unit: "binary" })),
    double: fc.boolean(),
  });
  return fc
    .tuple(fc.constantFrom(...corpus), fc.array(cut, { minLength: 1, maxLength: 6 }))
    .map(([text, cuts]) =>
      cuts.reduce((now, { at, length, put, double }) => {
        const from = Math.floor(at * now.length);
        const piece = now.slice(from, from + length);
        return now.slice(0, from) + (double ? piece + piece : "") + put + now.slice(from + length);
      }, text),
    );
}

/** Generates binary recordings in which bytes are overwritten, inserted or removed, or the end is truncated. */
export function arbitraryMangledBytes(corpus: readonly Buffer[]): fc.Arbitrary<Buffer> {
  const hit = fc.record({
    at: fc.double({ min: 0, max: 1, noNaN: true }),
    bytes: fc.oneof(
      fc.uint8Array({ minLength: 1, maxLength: 9 }),
      // Byte sequences that are dangerous as length fields: the maximum, a negative value, and one just over the limit.
      fc.constantFrom(
        ...["7fffffff", "ffffffff", "80000000", "00100000"].map((hex) => Buffer.from(hex, "hex")),
      ),
    ),
    how: fc.constantFrom("overwrite", "insert", "remove", "end here"),
  });
  return fc
    .tuple(fc.constantFrom(...corpus), fc.array(hit, { minLength: 1, maxLength: 4 }))
    .map(([bytes, hits]) =>
      hits.reduce((now, { at, bytes: replacement, how }) => {
        const from = Math.floor(at * now.length);
        if (how === "end here") return now.subarray(0, from);
        const rest = how === "insert" ? from : from + replacement.length;
        return Buffer.concat([
          now.subarray(0, from),
          ...(how === "remove" ? [] : [replacement]),
          now.subarray(rest),
        ]);
      }, bytes),
    );
}
