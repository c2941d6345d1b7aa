/** Tries every wrong value in `claims.ts`. The preview must refuse each value and name the argument. */
import type { Arguments } from "../../lab/arguments";
import { CLAIMS } from "./claims";
import { runPreview } from "./discovered";

const WRONG_VALUE_CASES = Object.entries(CLAIMS).flatMap(([path, claim]) =>
  Object.entries(claim.mistakes).map(([name, mistake]) => ({ path, name, claim, mistake })),
);

/**
 * Registers a test for each wrong value.
 * @param buildValidArgs builds arguments that the preview accepts
 * @param areOfKafka true to test only the Kafka claims, false to test all others
 */
export function registerWrongArgumentTests(
  buildValidArgs: () => Arguments,
  { areOfKafka = false } = {},
): void {
  const cases = WRONG_VALUE_CASES.filter(({ path }) => path.startsWith("consumers.kafka.") === areOfKafka);
  test.each(cases)("$path: $name", async ({ path, claim, mistake }) => {
    const args = buildValidArgs();
    claim.given?.(args);
    const [parent, key] = findArgumentParentAndKey(args, path);
    parent[key] = mistake(parent[key], args);
    const { refused } = await runPreview(args);
    expect(refused).toMatch(
      new RegExp([`\\b${key}\\b`, ...(claim.alias ? [claim.alias.source] : [])].join("|")),
    );
  });
}

type PlainObject = Record<string, unknown>;

/** Returns the object and key that hold the argument at `path`. A list on the path stands for its first item. */
function findArgumentParentAndKey(args: Arguments, path: string): [PlainObject, string] {
  const keys = path.replace("strategy.tree", "strategy").split(".");
  const last = keys.pop() ?? "";
  return [
    keys.reduce<PlainObject>((parent, key) => [(parent[key] ??= {})].flat()[0] as PlainObject, args),
    last,
  ];
}
