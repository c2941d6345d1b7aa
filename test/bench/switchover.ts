/**
 * `npm run bench -- switchover --znodes 300000`: compares the published procedure with this package, on one lab.
 *
 * Both start from the same saved disks and run under the same load. For both, the same installer has installed and
 * started the new ensemble, with the same JVM flags. Each moves forward and back. The clients do not retry inserts.
 *
 * The published procedure pauses the clients, and its pause is the longest time in which no replica acknowledged an
 * insert. With a modern ClickHouse, this package does not pause the clients, because an insert waits in the server, so
 * its slowest insert is compared with that pause. With 18.16, this package pauses the clients too, and the two pauses
 * are compared.
 */
import { Command, Option } from "commander";
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ensureEnsemble } from "../../core/migration/operations/install";
import { CLICKHOUSE_VERSIONS } from "../lab/clickhouse-config";
import { bootLab, type Lab } from "../lab/lab";
import { longestPause } from "../lab/load/ledger";
import { Load, NEVER_PAUSED, type LoadOptions } from "../lab/load/process";
import { must } from "../lab/shell";
import { until } from "../lab/wait";
import { ageEnsemble } from "./switchover/age";
import { argsOf, pausesWriters, runOurs, type Choices } from "./switchover/ours";
import { runPublished } from "./switchover/published";
import type { Measured, Phases } from "./switchover/table";
import { insertsTable, phasesTable } from "./switchover/table";

interface Options extends Choices {
  readonly znodes: string;
  readonly only?: "published" | "ours";
  readonly keep?: boolean;
}

type Way = "forward" | "back";
type Measurements = Record<Way, Measured>;
type Switchover = (to: "target" | "source") => Promise<Phases>;

export function switchoverCommand(): Command {
  return new Command("switchover")
    .description(
      "failed and slow inserts of a switchover and of its rollback, against the published procedure",
    )
    .option("--znodes <count>", "znodes in the old ensemble", "300000")
    .addOption(new Option("--only <which>", "run only this procedure").choices(["published", "ours"]))
    .addOption(new Option("--clickhouse-version <version>").choices(CLICKHOUSE_VERSIONS).default("25.8"))
    .addOption(
      new Option("--fence <kind>", "how this package fences ClickHouse; stopped also blocks SELECTs")
        .choices(["readOnly", "stopped"])
        .default("readOnly"),
    )
    .addOption(
      new Option("--strategy <name>", "this package's strategy")
        .choices(["auto", "live", "snapshot"])
        .default("auto"),
    )
    .option("--keep", "leave the lab up afterwards")
    .action(benchSwitchover);
}

async function benchSwitchover(options: Options): Promise<void> {
  const began = Date.now();
  const say = (line: string) =>
    console.log(`${((Date.now() - began) / 1000).toFixed(1).padStart(7)} s  ${line}`);
  const { clickhouseVersion } = options;
  const lab = await bootLab({ znodes: Number(options.znodes), clickhouseVersion, replace: true, say });
  try {
    const forward = argsOf(lab.inventory, "target", options);
    const back = argsOf(lab.inventory, "source", options);
    // The hosts print text at login. A person ignores it, but the script would take it for an answer.
    await Promise.all(lab.specs.map(({ name }) => must(lab.host(name).enter(["rm", "/root/.bashrc"]))));
    await ageEnsemble(lab);
    await ensureEnsemble(forward.target, { say: () => undefined });
    say("the new ensemble is installed");
    await lab.save(SAVED);
    const published: Switchover = (to) => runPublished(forward, lab.inventory, to);
    const ours: Switchover = (to) => runOurs(to === "target" ? forward : back, say);
    const bench: Bench = {
      lab,
      say,
      rates: pausesWriters(options) ? { ...RATES, znodes: 20 } : { ...RATES, ...NEVER_PAUSED },
      startTarget: () => ensureEnsemble(forward.target, { say: () => undefined }),
    };
    const theirs = options.only === "ours" ? undefined : await measure(bench, "published", published);
    if (theirs) await lab.restore(SAVED);
    const mine = options.only === "published" ? undefined : await measure(bench, "ours", ours);
    print(options, theirs, mine);
  } finally {
    if (!options.keep) await lab.down();
  }
}

const SAVED = "bench-switchover";
/** With ten inserts a second per replica, we measure a pause to about a tenth of a second. */
const RATES = { inserts: 10 };
/** Inserts that every replica must have acknowledged before and after a switchover. */
const INSERTS_AROUND = 20;

interface Bench {
  readonly lab: Lab;
  readonly rates: LoadOptions;
  readonly startTarget: () => Promise<unknown>;
  readonly say: (line: string) => void;
}

async function measure(
  { lab, rates, startTarget, say }: Bench,
  name: string,
  switchover: Switchover,
): Promise<Measurements> {
  await startTarget();
  const replicas = lab.clickhouse.map((host) => host.name);
  const load = await Load.start(mkdtempSync(join(tmpdir(), "bench-")), rates);
  const measureDirection = async (way: Way, to: "target" | "source"): Promise<Measured> => {
    const from = Date.now();
    await untilAcknowledged(load, replicas, from);
    const phases = await switchover(to);
    await untilAcknowledged(load, replicas, Date.now());
    const pause = pauseBetween(load, from, Date.now());
    const { inserts, failures, slowestInsertMs } = load.statements(from);
    say(`${name} ${way}: no insert for ${pause.toFixed(1)} s; ${inserts.failed} of ${inserts.sent} failed`);
    if (failures[0] !== undefined) say(`the first failure: ${failures[0]}`);
    return { phases, pause, inserts, slowestInsert: slowestInsertMs / 1000 };
  };
  try {
    return {
      forward: await measureDirection("forward", "target"),
      back: await measureDirection("back", "source"),
    };
  } finally {
    await load.end();
  }
}

/**
 * Waits until every replica has acknowledged some inserts after `since`, so that a pause has a measurable start and
 * end.
 */
function untilAcknowledged(load: Load, replicas: readonly string[], since: number): Promise<void> {
  return until(
    "inserts on every replica",
    () => {
      const inserts = load.entries().filter((entry) => entry.kind === "insert" && entry.at >= since);
      const behind = replicas.filter(
        (replica) =>
          inserts.filter((one) => "replica" in one && one.replica === replica).length < INSERTS_AROUND,
      );
      return Promise.resolve(behind.length === 0 ? undefined : `${behind.join(", ")} behind`);
    },
    180_000,
  );
}

/** Returns the longest gap between acknowledged inserts, in seconds. */
function pauseBetween(load: Load, from: number, to: number): number {
  const inserts = load.entries().filter((one) => one.kind === "insert" && one.at >= from && one.at <= to);
  const times = inserts.map(({ at }) => at);
  return longestPause("writers", times).ms / 1000;
}

const WAYS = ["forward", "back"] as const;

function print(choices: Choices, published: Measurements | undefined, ours: Measurements | undefined): void {
  const runs = WAYS.flatMap((way) =>
    Object.entries({ published, ours }).flatMap(([who, both]) =>
      both ? [{ title: `${who}, ${way}`, ...both[way] }] : [],
    ),
  );
  for (const run of runs) console.log(phasesTable(run.title, run));
  console.log(insertsTable(runs));
  if (published && ours && !keepsPromise(choices, published, ours)) process.exitCode = 1;
}

/** Prints each direction's result and the limits, and returns whether the results are within the limits. */
function keepsPromise(choices: Choices, published: Measurements, ours: Measurements): boolean {
  const what = pausesWriters(choices) ? "pause" : "slowest insert";
  const allowed = ALLOWED[what][choices.strategy === "snapshot" ? "snapshot" : "live"];
  const kept = WAYS.map((way) => {
    const { pause, slowestInsert, inserts } = ours[way];
    const seconds = what === "pause" ? pause : slowestInsert;
    const found = { ratio: seconds / published[way].pause, failed: inserts.failed };
    console.log(`${way}: our ${what} is ${found.ratio.toFixed(2)} of the procedure's pause`);
    return LIMITS.every((limit) => found[limit] <= (allowed[limit] ?? Infinity));
  }).every(Boolean);
  const limits = LIMITS.flatMap((limit) => (limit in allowed ? [`${limit} ${allowed[limit]}`] : []));
  console.log(`${kept ? "within" : "NOT within"} the limits: ${limits.join(", ")}`);
  return kept;
}

/** `ratio` is relative to the published procedure's pause, and `failed` counts failed inserts. */
const LIMITS = ["ratio", "failed"] as const;
type Limits = Partial<Record<(typeof LIMITS)[number], number>>;

const ALLOWED: Record<"slowest insert" | "pause", Record<"live" | "snapshot", Limits>> = {
  "slowest insert": { live: { ratio: 0.15, failed: 0 }, snapshot: { failed: 0 } },
  pause: { live: { ratio: 0.2 }, snapshot: { ratio: 0.5 } },
};
