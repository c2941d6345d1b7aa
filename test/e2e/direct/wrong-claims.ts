/** Tries every wrong value in `claims.ts`. The preview must refuse each value and name the argument. */
import type { Arguments } from "../../lab/arguments";
import { CLAIMS } from "./claims";
import { preview } from "./discovered";

const ALL = Object.entries(CLAIMS).flatMap(([path, claim]) =>
  Object.entries(claim.mistakes).map(([name, mistake]) => ({ path, name, claim, mistake })),
);

/**
 * Registers a test for each wrong value.
 * @param buildValidArgs builds arguments that the preview accepts
 * @param areOfKafka true to test only the Kafka claims, false to test all others
 */
export function testWrongClaims(right: () => Arguments, { areOfKafka = false } = {}): void {
  const some = ALL.filter(({ path }) => path.startsWith("consumers.kafka.") === areOfKafka);
  test.each(some)("$path: $name", async ({ path, claim, mistake }) => {
    const args = right();
    claim.given?.(args);
    const [parent, key] = placeOf(args, path);
    parent[key] = mistake(parent[key], args);
    const { refused } = await preview(args);
    expect(refused).toMatch(
      new RegExp([`\\b${key}\\b`, ...(claim.alias ? [claim.alias.source] : [])].join("|")),
    );
  });
}

type Plain = Record<string, unknown>;

/** Returns the object and key that hold the argument at `path`. A list on the path stands for its first item. */
function placeOf(args: Arguments, path: string): [Plain, string] {
  const keys = path.replace("strategy.tree", "strategy").split(".");
  const last = keys.pop() ?? "";
  return [keys.reduce<Plain>((parent, key) => [(parent[key] ??= {})].flat()[0] as Plain, args), last];
}
