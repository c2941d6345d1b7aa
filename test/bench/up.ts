/**
 * `npm run bench -- up --baseline DIRECTORY`: how long the `pulumi up` of a live migration takes, against another version.
 *
 * Each version runs through the real Pulumi CLI in a lab of its own, with the rehearsal of the rollback and one client
 * writing. The target is installed by an earlier `up`, which is timed separately.
 */
import { resolve } from "node:path";
import Table from "cli-table3";
import { Command } from "commander";
import { parseCount, withLiveStack } from "./live-stack";
import { printAimVerdict } from "./measurements";

interface Options {
  readonly znodes: number;
  readonly baseline?: string;
  readonly verbose?: boolean;
}

/** All values are in seconds. */
interface Measurement {
  readonly install: number;
  readonly migrate: number;
  readonly pause: number;
}

const MAX_RATIO = 0.6;

export function createUpCommand(): Command {
  return new Command("up")
    .description("the whole pulumi up of a live migration, against another version of this package")
    .option("--znodes <count>", "znodes in the old ensemble", parseCount, 300_000)
    .option("--baseline <directory>", "a checkout of the other version", (path) => resolve(path))
    .option("--verbose", "prints the output of pulumi up")
    .action(benchUp);
}

async function benchUp({ baseline: checkout, ...options }: Options): Promise<void> {
  const baseline = checkout === undefined ? undefined : await measureMigration(options, checkout);
  const ours = await measureMigration(options);
  const head = ["", "up that installs", "up that migrates", "write pause"];
  const table = new Table({ head, style: { head: [], border: [] } });
  if (baseline) table.push(["baseline", ...formatCells(baseline)]);
  table.push(["this checkout", ...formatCells(ours)]);
  console.log(table.toString());
  if (baseline && !printAimVerdict("up to the baseline's", ours.migrate / baseline.migrate, MAX_RATIO))
    process.exitCode = 1;
}

function formatCells({ install, migrate, pause }: Measurement): string[] {
  return [`${install.toFixed(1)} s`, `${migrate.toFixed(1)} s`, `${pause.toFixed(2)} s`];
}

function measureMigration(options: Options, checkout?: string): Promise<Measurement> {
  return withLiveStack({ ...options, checkout, rehearses: true }, async ({ timeUp, startSteadyClient }) => {
    const install = await timeUp("source");
    const stopClient = await startSteadyClient();
    const migrate = await timeUp("target").catch(async (error: unknown) => {
      await stopClient();
      throw error;
    });
    return { install, migrate, pause: (await stopClient()).longestGapMs / 1000 };
  });
}
