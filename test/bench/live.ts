/**
 * `npm run bench -- live`: how long a client cannot write while strategy `live` replaces its ensemble.
 *
 * The client knows the servers of both ensembles, and writes one znode after the other on one session. We measure the
 * longest time between two acknowledged writes, for trees of growing size. It must not grow with the tree.
 */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import Table from "cli-table3";
import { Command, InvalidArgumentError } from "commander";
import { MigrationError } from "../../core/engine/errors";
import { ensureEnsemble } from "../../core/migration/install";
import type { MigrationArgs } from "../../core/migration/args";
import { moveData } from "../../core/migration/migration";
import { labArguments } from "../lab/arguments";
import { bootLab, type Lab } from "../lab/lab";
import type { Role } from "../lab/layout";
import { SessionWriter } from "../lab/load/session-writer";
import { parseMigration } from "../unit/inputs";

interface Pauses {
  readonly znodes: number;
  /** Milliseconds. */
  readonly forward: number;
  readonly back: number;
}

const ALLOWED_MS = 1_000;
/** Allowed ratio of the pause with the largest tree to the pause with the smallest. */
const ALLOWED_RATIO = 1.5;

/** If it is 1, Linux only compares priorities within a session, and every server has its own. */
const AUTOGROUPS = "/proc/sys/kernel/sched_autogroup_enabled";

export function liveCommand(): Command {
  return new Command("live")
    .description("the write pause with strategy live, of a client that knows both ensembles")
    .option(
      "--znodes <counts>",
      "znodes in the old ensemble, one lab for each",
      counts,
      [20_000, 300_000, 1_000_000],
    )
    .action(benchLive);
}

function counts(text: string): number[] {
  const numbers = text.split(",").map(Number);
  if (numbers.every((one) => Number.isInteger(one) && one > 0)) return numbers;
  throw new InvalidArgumentError("Give whole numbers, such as 20000,300000.");
}

async function benchLive({ znodes }: { readonly znodes: readonly number[] }): Promise<void> {
  const measured: Pauses[] = [];
  const autogroups = existsSync(AUTOGROUPS) ? readFileSync(AUTOGROUPS, "utf8") : undefined;
  try {
    if (autogroups !== undefined) writeFileSync(AUTOGROUPS, "0");
    for (const count of znodes) measured.push(await measure(count));
  } finally {
    if (autogroups !== undefined) writeFileSync(AUTOGROUPS, autogroups);
  }
  const table = new Table({
    head: ["znodes", "moving", "rolling back"],
    style: { head: [], border: [] },
    colAligns: ["right", "right", "right"],
  });
  for (const { znodes, forward, back } of measured)
    table.push([znodes.toLocaleString("en"), `${forward} ms`, `${back} ms`]);
  console.log(table.toString());
  const longest = measured.map(({ forward, back }) => Math.max(forward, back));
  const ratio = (longest.at(-1) ?? NaN) / (longest[0] ?? NaN);
  console.log(`longest ${Math.max(...longest)} ms; allowed ${ALLOWED_MS} ms`);
  console.log(`largest tree to smallest ${ratio.toFixed(2)}; allowed ${ALLOWED_RATIO}`);
  if (Math.max(...longest) > ALLOWED_MS || ratio > ALLOWED_RATIO) process.exitCode = 1;
}

async function measure(znodes: number): Promise<Pauses> {
  const say = (line: string) => console.log(`${znodes} znodes  ${line}`);
  const lab = await bootLab({ scenario: "zookeeper", znodes, replace: true });
  try {
    const args = argsOf(lab);
    await ensureEnsemble(args.target, { say });
    await letServe(lab, "old-zookeeper");
    const { old, new: target } = lab.inventory;
    const forward = await pauseOf([old, target], () => moveData(args, "target", { say }));
    await letServe(lab, "new-zookeeper");
    const back = await pauseOf([target, old], () => moveData(args, "source", { say }));
    return { znodes, forward, back };
  } finally {
    await lab.down();
  }
}

/**
 * Servers on hosts of their own do not share a processor. Here all do, and three that load a million znodes would slow
 * down the one that clients use. So the other ensemble, and all that is started there later, only gets what is left.
 */
async function letServe(lab: Lab, role: Role): Promise<void> {
  for (const { name, role: its } of lab.specs) {
    const nice = its === role ? 0 : 19;
    await lab.host(name).exec(["sh", "-c", `renice -n ${nice} -p $(ps -e -o pid=)`]);
  }
}

function argsOf({ inventory }: Lab): MigrationArgs {
  const args = labArguments(inventory);
  const target = { ...args.target, startsWithData: true };
  return parseMigration({
    ...args,
    target,
    consumers: {},
    strategy: "live",
    // The measured client belongs to no consumer.
    acceptForeignClients: true,
  });
}

/**
 * The client tries the servers of the ensemble that is left first. With a random order, it may have tried all addresses
 * at the cutover. Then the C library pauses for a sixtieth of the session's timeout, and its binding for Node for a third.
 *
 * @param servers of the ensemble that is left, and of the one that is joined
 */
async function pauseOf(servers: readonly string[], move: () => Promise<unknown>): Promise<number> {
  const writer = await SessionWriter.start(servers.join(), { inOrder: true });
  await move();
  const { missing, lost, longestGapMs } = await writer.end();
  if (missing.length > 0 || lost)
    throw new MigrationError(
      "bench-writes-missing",
      `${missing.length} acknowledged writes missing; ${lost}`,
    );
  return longestGapMs;
}
