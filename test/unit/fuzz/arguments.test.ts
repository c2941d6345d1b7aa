/**
 * Fuzzes the argument schemas. Invalid arguments must yield problems that name the argument, and never an exception.
 */
import * as fc from "fast-check";
import { formatDiagnosis } from "../../../core/engine/errors";
import { readArguments } from "../../../core/arguments/read";
import { migrationSchema, repointSchema } from "../../../core/migration/inputs/schema";
import { ensembleSchema } from "../../../core/zookeeper/config/args";
import { buildEnsembleInput, EXISTING_ENSEMBLE, buildHostArgs } from "../zookeeper/samples";
import { HOSTILE_FRAGMENTS, expectNoCrash } from "./fuzz";

const migration = {
  source: EXISTING_ENSEMBLE,
  target: buildEnsembleInput(),
  strategy: { kind: "tree", roots: ["/pegasus"] },
  consumers: {
    ck: { kind: "clickhouse", hosts: buildHostArgs(["ck1"], "10.0.0.31"), query: { port: 8123 } },
  },
};

type Json = unknown;

/** Generates any value that a user could write in YAML. */
const anything: fc.Arbitrary<Json> = fc.oneof(
  fc.constantFrom<Json[]>(null, true, -1, 0, 1e309, 70_000, "", "target", [], {}, ...HOSTILE_FRAGMENTS),
  fc.jsonValue({ maxDepth: 2 }),
  fc.string({ unit: "binary" }),
);

/** Generates copies of the sample arguments in which some values are replaced, removed or renamed. */
const arbitraryMutatedArguments = (sample: Json) =>
  fc
    .array(
      fc.record({
        at: fc.nat(),
        how: fc.constantFrom("replace", "remove", "rename", "add"),
        value: anything,
        name: fc.oneof(
          fc.constantFrom("dataDri", "__proto__", "constructor", "toString", "hots"),
          fc.string(),
        ),
      }),
      { minLength: 1, maxLength: 4 },
    )
    .map((changes) => changes.reduce((now, change) => applyMutation(now, change), structuredClone(sample)));

function applyMutation(
  root: Json,
  { at, how, value, name }: { at: number; how: string; value: Json; name: string },
): Json {
  const places: { holder: Record<string, Json>; key: string }[] = [];
  const collectPropertyLocations = (holder: Json) => {
    if (typeof holder !== "object" || holder === null) return;
    for (const key of Object.keys(holder)) {
      places.push({ holder: holder as Record<string, Json>, key });
      collectPropertyLocations((holder as Record<string, Json>)[key]);
    }
  };
  collectPropertyLocations(root);
  const place = places[at % places.length];
  if (!place) return value;
  const { holder, key } = place;
  if (how === "replace") setOwnProperty(holder, key, value);
  if (how === "rename" || how === "add") setOwnProperty(holder, name, holder[key]);
  if (how === "remove" || how === "rename") delete holder[key];
  return root;
}

/** Sets a key as a YAML parser does: `__proto__` is a key like any other. */
function setOwnProperty(holder: Record<string, Json>, key: string, value: Json): void {
  Object.defineProperty(holder, key, { value, enumerable: true, configurable: true, writable: true });
}

test.each([
  ["an ensemble", ensembleSchema, buildEnsembleInput()],
  ["a migration", migrationSchema, migration],
  ["a consumer", repointSchema, { consumer: { name: "ck", ...migration.consumers.ck }, migration }],
] as const)("mutated arguments of %s are accepted or yield readable problems", (_, schema, sample) =>
  expectNoCrash(fc.oneof({ weight: 9, arbitrary: arbitraryMutatedArguments(sample) }, anything), (value) => {
    const read = readArguments(schema, value);
    if ("args" in read) return;
    expect(read.problems.length).toBeGreaterThan(0);
    for (const problem of read.problems) {
      const { where, found, expected, message, fix } = problem;
      expect([typeof where, found, expected, message, fix].every((part) => part !== "")).toBe(true);
      expect(`${formatDiagnosis(problem)} ${fix}`).not.toMatch(/\[object Object\]|undefined$/);
      // Zod's own messages must never reach the user.
      expect(formatDiagnosis(problem)).not.toMatch(
        /Invalid (input|string|key|option)|Too (small|big)|received /,
      );
    }
  }),
);
