/**
 * `npm run bench -- switchover --znodes 300000`: compares the published procedure with this package, on one lab.
 *
 * Both start from the same saved disks and run under the same load. For both, the same installer has installed and
 * started the new ensemble, with the same JVM flags. Each moves forward and back. We compare the pause of a writer that
 * accepts an answer from any replica: the longest time in which no replica acknowledged an insert.
 */
import { Command, Option } from "commander";
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ensureEnsemble } from "../../core/migration/install";
import { bootLab, type Lab } from "../lab/lab";
import { longestPause } from "../lab/load/ledger";
import { Load } from "../lab/load/process";
import { must } from "../lab/shell";
import { until } from "../lab/wait";
import { ageEnsemble } from "./switchover/age";
import { desiredOf, runOurs } from "./switchover/ours";
import { runPublished } from "./switchover/published";
import type { Measured, Phases } from "./switchover/table";
import { pausesTable, phasesTable } from "./switchover/table";

interface Options {
  readonly znodes: string;
  readonly only?: "published" | "ours";
  readonly fence: "readOnly" | "stopped";
  readonly strategy: "snapshot" | "live";
  readonly keep?: boolean;
}

type Way = "forward" | "back";
type Measurements = Record<Way, Measured>;
type Switchover = (to: "target" | "source") => Promise<Phases>;

export function switchoverCommand(): Command {
  return new Command("switchover")
    .description("the write pause of a switchover and of its rollback, against the published procedure")
    .option("--znodes <count>", "znodes in the old ensemble", "300000")
    .option("--only <which>", "only the published procedure, or only ours")
    .addOption(
      new Option("--fence <kind>", "of ClickHouse, in ours: stopped cuts off SELECTs for the whole pause")
        .choices(["readOnly", "stopped"])
        .default("stopped"),
    )
    .addOption(new Option("--strategy <name>", "of ours").choices(["snapshot", "live"]).default("snapshot"))
    .option("--keep", "leave the lab up afterwards")
    .action(benchSwitchover);
}

async function benchSwitchover(options: Options): Promise<void> {
  const began = Date.now();
  const say = (line: string) =>
    console.log(`${((Date.now() - began) / 1000).toFixed(1).padStart(7)} s  ${line}`);
  const lab = await bootLab({ znodes: Number(options.znodes), replace: true, say });
  try {
    const forward = desiredOf(lab.inventory, "target", options);
    const back = desiredOf(lab.inventory, "source", options);
    // The hosts print text at login. A person ignores it, but the script would take it for an answer.
    await Promise.all(lab.specs.map(({ name }) => must(lab.host(name).enter(["rm", "/root/.bashrc"]))));
    await ageEnsemble(lab);
    await ensureEnsemble(forward.target, { say: () => undefined });
    say("the new ensemble is installed");
    await lab.save(SAVED);
    const published: Switchover = (to) => runPublished(forward, lab.inventory, to);
    const ours: Switchover = (to) => runOurs(to === "target" ? forward : back, say);
    const start = () => ensureEnsemble(forward.target, { say: () => undefined });
    const theirs =
      options.only === "ours" ? undefined : await measure("published", lab, start, published, say);
    if (theirs) await lab.restore(SAVED);
    const mine = options.only === "published" ? undefined : await measure("ours", lab, start, ours, say);
    print(options.strategy, theirs, mine);
  } finally {
    if (!options.keep) await lab.down();
  }
}

const SAVED = "bench-switchover";
/** With ten inserts a second per replica, we measure a pause to about a tenth of a second. */
const RATES = { inserts: 10, znodes: 20 };
/** Inserts that every replica must have acknowledged before and after a switchover. */
const INSERTS_AROUND = 20;

async function measure(
  name: string,
  lab: Lab,
  startTarget: () => Promise<unknown>,
  switchover: Switchover,
  say: (line: string) => void,
): Promise<Measurements> {
  await startTarget();
  const replicas = lab.clickhouse.map((host) => host.name);
  const load = await Load.start(mkdtempSync(join(tmpdir(), "bench-")), RATES);
  const one = async (way: Way, to: "target" | "source"): Promise<Measured> => {
    const from = Date.now();
    await untilAcknowledged(load, replicas, from);
    const phases = await switchover(to);
    await untilAcknowledged(load, replicas, Date.now());
    const pause = pauseBetween(load, from, Date.now());
    say(`${name} ${way}: no insert for ${pause.toFixed(1)} s`);
    return { phases, pause };
  };
  try {
    return { forward: await one("forward", "target"), back: await one("back", "source") };
  } finally {
    await load.end();
  }
}

/** Waits until every replica has acknowledged some inserts after `since`, so that a pause has two ends. */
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

/** In seconds. */
function pauseBetween(load: Load, from: number, to: number): number {
  const inserts = load.entries().filter((one) => one.kind === "insert" && one.at >= from && one.at <= to);
  const times = inserts.map(({ at }) => at);
  return longestPause("writers", times).ms / 1000;
}

function print(
  strategy: Options["strategy"],
  published: Measurements | undefined,
  ours: Measurements | undefined,
): void {
  for (const way of ["forward", "back"] as const) {
    if (published) console.log(phasesTable(`published, ${way}`, published[way]));
    if (ours) console.log(phasesTable(`ours, ${way}`, ours[way]));
  }
  if (!published || !ours) return;
  const rows = (["forward", "back"] as const).map((way) => ({
    way,
    published: published[way],
    ours: ours[way],
  }));
  console.log(pausesTable(rows));
  const worst = Math.max(...rows.map(({ published, ours }) => ours.pause / published.pause));
  const longest = Math.max(...rows.map(({ ours }) => ours.pause));
  const { ratio, seconds } = ALLOWED[strategy];
  console.log(`worst ratio ${worst.toFixed(2)}; allowed ${ratio}, and ${seconds} s`);
  if (!(worst <= ratio && longest <= seconds)) process.exitCode = 1;
}

/** What we promise in both directions: the largest ratio to the published procedure's pause, and the longest pause. */
const ALLOWED = { snapshot: { ratio: 0.5, seconds: Infinity }, live: { ratio: 0.2, seconds: 3 } };
