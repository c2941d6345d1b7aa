/** Tests what the hosts' journals reveal about other migrations, and about an ensemble that consumers still use. */
import type { Entry, Outcome } from "../../../core/engine/journal";
import type { ActiveSide, Operation } from "../../../core/engine/operation";
import { moveTo, formatOperation } from "../../../core/engine/operation";
import type { Plan, Step } from "../../../core/engine/step";
import { FORMAT, toStored } from "../../../core/engine/stored-plan";
import { readHistory } from "../../../core/migration/state/history";
import { migrationsOn, readJournalsScript } from "../../../core/migration/preflight/found-migrations";
import { namedStill, refuseAnother } from "../../../core/migration/session/journals";
import { runsOf } from "../../../core/engine/journal";
import { planOf, step } from "../engine/scene";
import { ensemble, ensembleInput, existing, OLD_HOSTS } from "../zookeeper/samples";
import { FakeRuntime } from "../runtime";
import { parseMigration } from "../inputs";

const OLD = ["zk-old1", "zk-old2", "zk-old3"];
const NEW = ["zk-new1", "zk-new2", "zk-new3"];
const EVERYWHERE = [...OLD, ...NEW];
const FOLDER = "/var/lib/pulumi-zookeeper";
const args = parseMigration({ source: existing, target: ensembleInput() });

const FORWARD = moveTo("target");
const BACK = moveTo("source");
const repoint = (to: ActiveSide): Operation => ({ kind: "repoint", consumer: "ck", to });

type Told = readonly [operation: Operation, outcome?: Outcome, steps?: readonly Step[]];

/** Builds the journal entries of the given runs, in order. */
function journal(...runs: readonly Told[]): Entry[] {
  return runs.flatMap(([operation, outcome, steps = []], number) => {
    const plan: Plan = { ...planOf(steps), title: formatOperation(operation), operation };
    const place = { run: `run-${number}`, at: "2026-01-02T03:04:05Z" };
    const begin: Entry = {
      ...place,
      seq: 0,
      event: "begin",
      format: FORMAT,
      owner: "ana",
      plan: toStored(plan),
      number,
    };
    return outcome ? [begin, { ...place, seq: 1, event: "end", outcome }] : [begin];
  });
}

/** Builds fake hosts for both ensembles, and gives the listed hosts the migration's journal. */
function runtimeWith(migration: string, entries: readonly Entry[], hosts: readonly string[] = EVERYWHERE) {
  const runtime = new FakeRuntime(EVERYWHERE);
  const text = entries.map((entry) => `\n${JSON.stringify(entry)}\n`).join("");
  for (const name of EVERYWHERE) {
    const stdout = hosts.includes(name) ? `\u0001${FOLDER}/${migration}\n${text}` : "";
    runtime
      .host(name)
      .on(readJournalsScript, () => readJournalsScript.parse({ code: 0, stdout, stderr: "" }));
  }
  return runtime;
}

const refusal = (runtime: FakeRuntime, own: readonly Entry[] = []) =>
  refuseAnother(runtime, args, readHistory(runsOf(own))).then(
    () => "",
    (error: Error) => error.message,
  );

const THERE = journal([FORWARD, "done"]);

test("another migration's data on the target is refused, with its journal's location and the fix", async () => {
  expect(await refusal(runtimeWith("migration-2", THERE, NEW))).toBe(
    `${FOLDER}/migration-2 on zk-new1, zk-new2, zk-new3: found another migration of these hosts, whose data is on its target: ` +
      "move to the target, begun 2026-01-02T03:04:05Z; expected the source and target of that migration, or one that is back on " +
      "its source or finalized. Nothing was changed. Set the hosts and ports of source and target back to what they were, and run " +
      "the same command again. Or, if you no longer need the rollback, first finalize that migration: set finalized: true " +
      "with its hosts. [another-migration]",
  );
});

test("the refusal also applies to a migration that has already been rolled back once", async () => {
  const own = journal([FORWARD, "done"], [BACK, "done"]);
  expect(await refusal(runtimeWith("migration-2", THERE), own)).toContain("[another-migration]");
});

test("another unfinished migration is refused in either direction, and an undone rollback is not its last move", async () => {
  expect(await refusal(runtimeWith("migration-2", journal([FORWARD])))).toContain(
    "half done: move to the target",
  );
  expect(await refusal(runtimeWith("migration-2", journal([FORWARD, "done"], [BACK])))).toContain(
    "half done: move to the source",
  );
  const stayed = journal([FORWARD, "done"], [BACK, "undone"]);
  expect(await refusal(runtimeWith("migration-2", stayed))).toContain("on its target: move to the target");
});

test("a single reachable target host is enough to find the other migration", async () => {
  const runtime = runtimeWith("migration-2", THERE);
  for (const name of [...OLD, "zk-new1", "zk-new2"]) runtime.host(name).down = "no route";
  expect(await refusal(runtime)).toContain("migration-2 on zk-new3: found");
  runtime.host("zk-new3").down = "no route";
  expect(await refusal(runtime)).toBe("");
});

test.each<[string, string, readonly Entry[], readonly string[]]>([
  ["its own journal", "migration-1", THERE, EVERYWHERE],
  [
    "one that was finalized",
    "migration-2",
    journal([FORWARD, "done"], [{ kind: "finalize" }, "done"]),
    EVERYWHERE,
  ],
  ["one that rolled back", "migration-2", journal([FORWARD, "done"], [BACK, "done"]), EVERYWHERE],
  ["one that was undone", "migration-2", journal([FORWARD, "undone"]), EVERYWHERE],
  ["one that brought the data to what is the source now", "migration-2", THERE, OLD],
])("no conflict is reported for %s", async (_what, migration, entries, hosts) => {
  expect(await refusal(runtimeWith(migration, entries, hosts))).toBe("");
});

test("a migration that has moved data, even partly, is never blocked from rolling back", async () => {
  expect(await refusal(runtimeWith("migration-2", THERE), THERE)).toBe("");
  expect(await refusal(runtimeWith("migration-2", THERE), journal([FORWARD]))).toBe("");
});

describe("an ensemble whose data rolled back", () => {
  const servers = Object.entries(OLD_HOSTS).map(([name, { connection }]) => ({
    name,
    address: connection.host,
  }));
  const joined = [step("joined", { kind: "zk.awaitQuorum", params: { servers } })];
  const started = [step("start zk-old1", { host: "zk-old1", kind: "zk.start" }), ...joined];
  const there: readonly Told[] = [
    [FORWARD, "done"],
    [repoint("target"), "done"],
  ];
  const named = async (hosts: typeof OLD_HOSTS | undefined, ...runs: readonly Told[]) => {
    const [found] = await migrationsOn(runtimeWith("migration-2", journal(...runs)), NEW);
    return namedStill(ensemble(hosts && { hosts }), found!);
  };

  test("is in use until its consumers are repointed or the data is migrated again", async () => {
    expect(await named(undefined, ...there)).toEqual([]);
    expect(await named(undefined, ...there, [BACK, undefined, started])).toEqual([]);
    const back: readonly Told[] = [...there, [BACK, "done", started]];
    expect(await named(undefined, ...back)).toEqual(["ck"]);
    expect(await named(undefined, ...back, [repoint("source")])).toEqual(["ck"]);
    expect(await named(undefined, ...back, [FORWARD])).toEqual(["ck"]);
    expect(await named(undefined, ...back, [repoint("source"), "done"])).toEqual([]);
    expect(await named(undefined, ...back, [FORWARD, "done"])).toEqual([]);
  });

  test("is not in use if it is the rollback's destination, or if both ensembles keep serving", async () => {
    expect(await named(OLD_HOSTS, ...there, [BACK, "done", started])).toEqual([]);
    // A tree rollback waits for the source to serve, and starts none of its servers.
    expect(await named(undefined, ...there, [BACK, "done", joined])).toEqual([]);
  });
});
