/** Once a migration is finalized, none of its resources contacts the old hosts, whatever has changed. */
import { CLICKHOUSE, fake, migration as parsed, NEW, OLD } from "../migration/fake-migration";
import { FINALIZED_MARK } from "../../../core/journal/folder";
import { migrationId } from "../../../core/migration/state/args";
import { migrationSchema } from "../../../core/migration/state/schema";
import { discoverFinalized } from "../../../core/migration/session/finalized";
import type { CheckResult, Properties } from "../../../core/resources/lifecycle";
import { migration } from "../../../core/resources/migration";
import { repoint } from "../../../core/resources/repoint";
import { ensembleInput, existing, hosts } from "../zookeeper/samples";

const FINALIZED = { source: existing, target: ensembleInput(), finalized: true };
const { source: _, ...WITHOUT_SOURCE } = FINALIZED;
const STATE = { ...FINALIZED, plan: { steps: "abc" }, timeline: [] };

const listCodes = ({ failures }: CheckResult) =>
  failures.map(({ reason }) => /\[([\w-]+)\]$/.exec(reason)?.[1]);

function markFinalized(names: readonly string[], id = migrationId(parsed())): void {
  for (const name of names)
    fake.runtime.host(name).files.set(FINALIZED_MARK, Buffer.from(JSON.stringify({ migration: id })));
}

/** Opening a host that the fake does not have is an error. */
beforeEach(() => {
  for (const name of OLD) fake.runtime.hosts.delete(name);
});

describe.each<[string, Properties]>([
  ["another heap", { ...FINALIZED, target: ensembleInput({ jvm: { maxHeap: "9g" } }) }],
  ["another line in zoo.cfg", { ...FINALIZED, target: ensembleInput({ zooCfg: { snapCount: 5000 } }) }],
  ["no source", WITHOUT_SOURCE],
])("with %s", (_, news) => {
  test("the migration is checked and updated", async () => {
    const { inputs, failures } = await migration.check(STATE, news);
    expect(failures).toEqual([]);
    expect((await migration.update("id", STATE, inputs)).outs).toMatchObject({
      ...news,
      activeSide: "target",
    });
  });

  test("a consumer is checked and updated", async () => {
    const toInputs = (args: Properties) => ({
      consumer: CLICKHOUSE,
      migration: { ...args, consumers: [CLICKHOUSE] },
    });
    const state = { ...toInputs(FINALIZED), plan: {}, writePauseSeconds: 3 };
    const { inputs, failures } = await repoint.check(state, toInputs(news));
    expect(failures).toEqual([]);
    expect((await repoint.update("id", state, inputs)).outs).toMatchObject({ writePauseSeconds: 3 });
  });
});

test.each([
  ["with", FINALIZED],
  ["without", WITHOUT_SOURCE],
])("a lost state is rebuilt from the target's marks, %s source", async (_, news) => {
  markFinalized(NEW.slice(0, 1));
  const { inputs, failures } = await migration.check({}, news);
  expect(failures).toEqual([]);
  expect(await migration.create(inputs)).toMatchObject({
    id: migrationId(parsed()),
    outs: { activeSide: "target" },
  });
  expect(NEW.filter((name) => fake.runtime.host(name).files.has(FINALIZED_MARK))).toEqual(NEW);
});

test("status finds the journal without the source", async () => {
  markFinalized(NEW);
  const args = await discoverFinalized(migrationSchema.parse(WITHOUT_SOURCE));
  expect([migrationId(args), args.source.hosts]).toEqual([migrationId(parsed()), {}]);
});

test.each<[string, Properties, Properties, string]>([
  ["a rollback", STATE, { ...FINALIZED, finalized: false, active: "source" }, "rollback-after-finalize"],
  ["removing finalized", STATE, { ...FINALIZED, finalized: false }, "finalized-removed"],
  ["no source without finalized", {}, { ...WITHOUT_SOURCE, finalized: false }, "argument-missing"],
  [
    "no source before finalizing has run",
    { ...STATE, finalized: false },
    WITHOUT_SOURCE,
    "source-still-needed",
  ],
  [
    "no source and another target",
    { ...STATE, target: ensembleInput({ hosts: hosts(NEW, "10.0.0.41") }) },
    WITHOUT_SOURCE,
    "source-still-needed",
  ],
])("%s is refused", async (_, olds, news, code) => {
  expect(listCodes(await migration.check(olds, news))).toEqual([code]);
});

test("the mark of another migration does not count", async () => {
  markFinalized(NEW, "migration-0123456789ab");
  expect(listCodes(await migration.check({}, FINALIZED))).toContain("host-not-declared");
});

test("a consumer that was never repointed cannot be added", async () => {
  const news = { consumer: CLICKHOUSE, migration: { ...FINALIZED, consumers: [CLICKHOUSE] } };
  expect(listCodes(await repoint.check({}, news))).toEqual(["consumer-after-finalize"]);
});
