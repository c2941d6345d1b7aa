/**
 * `npm run bench -- switchover --znodes 300000`: compares the published procedure with this package, on one lab.
 *
 * Both start from the same saved disks and run under the same load. For both, the same installer has installed and
 * started the new ensemble, with the same JVM flags. Each moves forward and back. The clients do not retry inserts.
 *
 * The published procedure pauses the clients, and its pause is the longest time in which no replica acknowledged an
 * insert. With a modern ClickHouse, this package does not pause the clients, because an insert waits in the server, so
 * its slowest insert is compared with that pause. With 18.16 or `--pause-writers`, this package pauses the clients too, and the two pauses
 * are compared.
 *
 * If the clients are not paused and the move is live, the limits apply to a run with forwarding. Two more runs, with and
 * without forwarding, also send quorum inserts and ON CLUSTER statements, which fail when a session ends.
 *
 * With `--tables` and running clients, the baseline is a restart of ZooKeeper's leader, after which ClickHouse activates all its tables too. That
 * run also compares the pause that the preview estimates and the move reports with what an independent probe sees.
 */
import { Command, Option } from "commander";
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ensureEnsemble } from "../../core/operations/ensemble/ensure";
import { PUBLISHED_PROCEDURE_VERSION } from "../lab/assets";
import { createEmptyTables, TABLES, waitForWritableTables } from "../lab/clickhouse";
import { CLICKHOUSE_VERSIONS } from "../lab/clickhouse-config";
import { bootLab, type Lab } from "../lab/lab";
import { findLongestPause } from "../lab/load/ledger";
import { Load, NEVER_PAUSED, type LoadOptions } from "../lab/load/process";
import { probeReadOnlyTime } from "../lab/read-only-probe";
import { runOrThrow } from "../lab/shell";
import { pollUntil } from "../lab/wait";
import { restartLeader } from "./live";
import { median } from "./measurements";
import { writeUntilAllServersSnapshot } from "./switchover/age";
import {
  buildSwitchoverArgs,
  keepsServing,
  mustPauseWriters,
  previewPause,
  readReportedPauses,
  runOurProcedure,
  type Choices,
} from "./switchover/ours";
import { runPublishedProcedure } from "./switchover/published";
import type { SwitchoverMeasurement, Phases } from "./switchover/table";
import {
  formatInsertsTable,
  formatPausesTable,
  formatPhasesTable,
  isPauseTruthful,
  type PauseComparison,
} from "./switchover/table";

interface Options extends Choices {
  readonly znodes: string;
  readonly tables?: string;
  readonly only?: "published" | "ours";
  readonly insertsOnly?: boolean;
  readonly keep?: boolean;
}

type Direction = "forward" | "back";
type Measurements = Record<Direction, SwitchoverMeasurement>;
const FORWARDED_FRAGILE = "ours, more statements";
const UNFORWARDED_FRAGILE = "ours, more statements, no forwarding";
type Results = Partial<
  Record<"published" | "ours" | typeof FORWARDED_FRAGILE | typeof UNFORWARDED_FRAGILE, Measurements>
>;
type Switchover = (to: "target" | "source") => Promise<Phases>;

export function createSwitchoverCommand(): Command {
  return new Command("switchover")
    .description(
      "failed and slow inserts of a switchover and of its rollback, against the published procedure",
    )
    .option("--znodes <count>", "znodes in the old ensemble", "300000")
    .option(
      "--tables <count>",
      "replicated tables in all; without --pause-writers, compares with a restart of the leader",
    )
    .option("--no-metrics", "install the new ensemble without the Prometheus provider")
    .addOption(new Option("--only <which>", "run only this procedure").choices(["published", "ours"]))
    .addOption(new Option("--clickhouse-version <version>").choices(CLICKHOUSE_VERSIONS).default("25.8"))
    .addOption(
      new Option(
        "--pause-mode <mode>",
        "what ClickHouse does during the write pause; stopped also blocks SELECTs",
      )
        .choices(["readOnly", "stopped"])
        .default("readOnly"),
    )
    .addOption(
      new Option("--strategy <name>", "this package's strategy")
        .choices(["auto", "live", "snapshot"])
        .default("auto"),
    )
    .option("--pause-writers", "pause the clients as the procedure does, also with a modern ClickHouse")
    .option("--inserts-only", "skip the runs with quorum inserts and ON CLUSTER statements")
    .option("--keep", "leave the lab up afterwards")
    .action(benchSwitchover);
}

async function benchSwitchover(options: Options): Promise<void> {
  const began = Date.now();
  const log = (line: string) =>
    console.log(`${((Date.now() - began) / 1000).toFixed(1).padStart(7)} s  ${line}`);
  const { clickhouseVersion } = options;
  const lab = await bootLab({
    znodes: Number(options.znodes),
    clickhouseVersion,
    targetVersion: PUBLISHED_PROCEDURE_VERSION,
    replace: true,
    log,
  });
  try {
    const forward = buildSwitchoverArgs(lab.inventory, "target", options);
    // Remove the noisy .bashrc, because the published procedure's script would mistake its text for command output.
    await Promise.all(
      lab.specs.map(({ name }) => runOrThrow(lab.host(name).buildNsenterCommand(["rm", "/root/.bashrc"]))),
    );
    await writeUntilAllServersSnapshot(lab);
    await ensureEnsemble(forward.target, { log: () => undefined });
    log("the new ensemble is installed");
    if (options.tables !== undefined) {
      await createEmptyTables(lab.clickhouse, Number(options.tables) - TABLES.length);
      if (!options.pauseWriters) return await compareWithLeaderRestart(lab, options, log);
    }
    await lab.save(SAVED_LAB_NAME);
    const runPublishedSwitchover: Switchover = (to) => runPublishedProcedure(forward, lab.inventory, to);
    const isPaused = mustPauseWriters(options);
    const rates = isPaused ? { ...RATES, znodes: 20 } : { ...RATES, ...NEVER_PAUSED };
    const startTarget = () => ensureEnsemble(forward.target, { log: () => undefined });
    const results: Results = {};
    if (options.only !== "ours") {
      await startTarget();
      results.published = await measureProcedure({ lab, log, rates }, "published", runPublishedSwitchover);
    }
    if (options.only !== "published") {
      if (results.published) await lab.restore(SAVED_LAB_NAME);
      await startTarget();
      const forwards = keepsServing(options) && options.strategy !== "snapshot";
      const measureOurs = (name: string, choices: Choices, fragile?: number) =>
        measureProcedure({ lab, log, rates: fragile ? { ...rates, fragile } : rates }, name, (to) =>
          runOurProcedure(buildSwitchoverArgs(lab.inventory, to, choices), log),
        );
      results.ours = await measureOurs("ours", { ...options, forwards });
      const sendsMore = forwards && !isPaused && !options.insertsOnly;
      for (const name of sendsMore ? ([FORWARDED_FRAGILE, UNFORWARDED_FRAGILE] as const) : []) {
        const choices = { ...options, forwards: name === FORWARDED_FRAGILE };
        results[name] = await measureOurs(name, choices, FRAGILE_STATEMENTS_PER_SECOND);
      }
    }
    printResults(options, results);
  } finally {
    if (!options.keep) await lab.down();
  }
}

const SAVED_LAB_NAME = "bench-switchover";
/** Inserts per second on each replica. At this rate, a pause is measured to about a tenth of a second. */
const RATES = { inserts: 10 };
const FRAGILE_STATEMENTS_PER_SECOND = 2;
/** Inserts that every replica must have acknowledged before and after a switchover. */
const MIN_INSERTS_AROUND_MOVE = 20;

interface Bench {
  readonly lab: Lab;
  readonly rates: LoadOptions;
  readonly log: (line: string) => void;
}

function measureProcedure(bench: Bench, name: string, switchover: Switchover): Promise<Measurements> {
  return withLoad(bench, async (measure) => ({
    forward: await measure(`${name} forward`, () => switchover("target")),
    back: await measure(`${name} back`, () => switchover("source")),
  }));
}

type Measure = (title: string, disturb: () => Promise<Phases>) => Promise<SwitchoverMeasurement>;

async function withLoad<Result>(
  { lab, rates, log }: Bench,
  act: (measure: Measure) => Promise<Result>,
): Promise<Result> {
  const replicas = lab.clickhouse.map((host) => host.name);
  const load = await Load.start(mkdtempSync(join(tmpdir(), "bench-")), rates);
  const measure: Measure = async (title, disturb) => {
    const from = Date.now();
    await waitForInserts(load, replicas, from);
    const phases = await disturb();
    await waitForInserts(load, replicas, Date.now());
    const pause = measurePauseSeconds(load, from, Date.now());
    const { inserts, quorumInserts, onCluster, failures, slowestInsertMs } = load.getStatementStats(from);
    log(`${title}: no insert for ${pause.toFixed(1)} s; ${inserts.failed} of ${inserts.sent} failed`);
    if (failures[0] !== undefined) log(`the first failure: ${failures[0]}`);
    return { phases, pause, inserts, quorumInserts, onCluster, slowestInsert: slowestInsertMs / 1000 };
  };
  try {
    return await act(measure);
  } finally {
    await load.end();
  }
}

const LEADER_RESTARTS = 3;

async function compareWithLeaderRestart(lab: Lab, options: Options, log: Bench["log"]): Promise<void> {
  const bench = { lab, log, rates: { ...RATES, ...NEVER_PAUSED } };
  const restarts: PauseComparison[] = [];
  const moves: PauseComparison[] = [];
  await withLoad(bench, async (measure) => {
    const probe = async (title: string, disturb: () => Promise<unknown>) => {
      const { result, probed } = await probeReadOnlyTime(lab.clickhouse, () =>
        measure(title, async () => {
          await disturb();
          await waitForWritableTables(lab.clickhouse);
          return [];
        }),
      );
      return { ...result, title, probed };
    };
    while (restarts.length < LEADER_RESTARTS)
      restarts.push(await probe("leader restart", () => restartLeader(lab)));
    for (const [title, to] of [
      ["forward", "target"],
      ["back", "source"],
    ] as const) {
      const args = buildSwitchoverArgs(lab.inventory, to, { ...options, forwards: true });
      const estimate = await previewPause(args);
      const measured = await probe(title, () => runOurProcedure(args, log));
      moves.push({ ...measured, estimate, reported: await readReportedPauses(args) });
    }
  });
  console.log(formatPausesTable([...restarts, ...moves]));
  const isTruthful = moves.every(isPauseTruthful);
  console.log(
    `the estimates and the reported pauses ${isTruthful ? "agree" : "do NOT agree"} with the probe`,
  );
  const ratio = Math.max(...moves.map(({ pause }) => pause)) / median(restarts.map(({ pause }) => pause));
  const isWithin = ratio <= 1 && moves.every(({ inserts }) => inserts.failed === 0);
  console.log(`${isWithin ? "within" : "NOT within"} the limits: ratio 1, failed 0`);
  console.log(`worst ratio ${ratio.toFixed(2)}`);
  if (!isWithin || !isTruthful) process.exitCode = 1;
}

/**
 * Waits until every replica has acknowledged some inserts after `since`, so that a pause has a measurable start and
 * end.
 */
function waitForInserts(load: Load, replicas: readonly string[], since: number): Promise<void> {
  return pollUntil(
    "inserts on every replica",
    () => {
      const inserts = load.entries().filter((entry) => entry.kind === "insert" && entry.at >= since);
      const behind = replicas.filter(
        (replica) =>
          inserts.filter((insert) => "replica" in insert && insert.replica === replica).length <
          MIN_INSERTS_AROUND_MOVE,
      );
      return Promise.resolve(behind.length === 0 ? undefined : `${behind.join(", ")} behind`);
    },
    180_000,
  );
}

/** Returns the longest gap between acknowledged inserts, in seconds. */
function measurePauseSeconds(load: Load, from: number, to: number): number {
  const inserts = load
    .entries()
    .filter((insert) => insert.kind === "insert" && insert.at >= from && insert.at <= to);
  const times = inserts.map(({ at }) => at);
  return findLongestPause("writers", times).ms / 1000;
}

const DIRECTIONS = ["forward", "back"] as const;

function printResults(choices: Choices, results: Results): void {
  const { published, ours } = results;
  const runs = DIRECTIONS.flatMap((direction) =>
    Object.entries(results).flatMap(([who, both]) =>
      both ? [{ title: `${who}, ${direction}`, ...both[direction] }] : [],
    ),
  );
  for (const run of runs) console.log(formatPhasesTable(run.title, run));
  console.log(formatInsertsTable(runs));
  if (published && ours && !printLimitVerdict(choices, published, ours)) process.exitCode = 1;
}

/** Prints each direction's result and the limits, and returns whether the results are within the limits. */
function printLimitVerdict(choices: Choices, published: Measurements, ours: Measurements): boolean {
  const what = mustPauseWriters(choices) ? "pause" : "slowest insert";
  const allowed =
    ALLOWED[keepsServing(choices) ? what : "pause with restarts"][
      choices.strategy === "snapshot" ? "snapshot" : "live"
    ];
  const measured = DIRECTIONS.map((direction) => {
    const { pause, slowestInsert, inserts } = ours[direction];
    const ratio = (what === "pause" ? pause : slowestInsert) / published[direction].pause;
    console.log(`${direction}: our ${what} is ${ratio.toFixed(2)} of the procedure's pause`);
    return { ratio, failed: inserts.failed };
  });
  const kept = measured.every((found) =>
    LIMITS.every((limit) => found[limit] <= (allowed[limit] ?? Infinity)),
  );
  const limits = LIMITS.flatMap((limit) => (limit in allowed ? [`${limit} ${allowed[limit]}`] : []));
  console.log(`${kept ? "within" : "NOT within"} the limits: ${limits.join(", ")}`);
  console.log(`worst ratio ${Math.max(...measured.map(({ ratio }) => ratio)).toFixed(2)}`);
  return kept;
}

/** `ratio` is relative to the published procedure's pause, and `failed` counts failed inserts. */
const LIMITS = ["ratio", "failed"] as const;
type Limits = Partial<Record<(typeof LIMITS)[number], number>>;

const ALLOWED: Record<
  "slowest insert" | "pause" | "pause with restarts",
  Record<"live" | "snapshot", Limits>
> = {
  "slowest insert": { live: { ratio: 0.07, failed: 0 }, snapshot: { ratio: 0.5, failed: 0 } },
  pause: { live: { ratio: 0.1, failed: 0 }, snapshot: { ratio: 0.5, failed: 0 } },
  "pause with restarts": { live: { ratio: 0.2 }, snapshot: { ratio: 0.5 } },
};
