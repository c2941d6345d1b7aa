/** Consumer names must be unique, and only consumers that the migration has fenced can be repointed. */
import { formatProblem } from "../../../core/engine/errors";
import { checkNames, checkUnknown } from "../../../core/migration/preflight/check-consumers";
import type { ConsumerInput } from "../inputs";
import { repointSchema } from "../../../core/migration/state/schema";
import { ensembleInput, existing } from "../zookeeper/samples";

const clickhouse = (host: string, name?: string): ConsumerInput => ({
  kind: "clickhouse",
  hosts: { [host]: { connection: { host } } },
  ...(name === undefined ? {} : { name }),
});

const repointing = (consumer: ConsumerInput, consumers: readonly ConsumerInput[]) =>
  repointSchema.parse({ consumer, migration: { source: existing, target: ensembleInput(), consumers } });

test("two unnamed consumers are refused, because both would be called `clickhouse`", () => {
  const { migration } = repointing(clickhouse("ck1"), [clickhouse("ck1"), clickhouse("ck2")]);
  expect(checkNames(migration).map(formatProblem)).toEqual([
    "consumers: found 2 consumers with the name clickhouse; expected a different name for each consumer. " +
      "Set name in each of them, or write consumers as a map by name. [consumer-name-used-twice]",
  ]);
});

test("repointing is refused for a consumer that the migration does not declare, or declares differently", () => {
  const known = [clickhouse("ck1", "events"), clickhouse("ck2", "billing")];
  const say = (consumer: ConsumerInput) => checkUnknown(repointing(consumer, known)).map(formatProblem);
  expect(say(clickhouse("ck2", "billing"))).toEqual([]);
  expect(say(clickhouse("ck3"))).toEqual([
    expect.stringContaining(
      "found clickhouse, which the migration does not know; expected one of events, billing",
    ),
  ]);
  expect(say(clickhouse("ck3", "events"))).toEqual([
    expect.stringContaining("other values than the migration has for the same consumer: hosts"),
  ]);
});
