/**
 * `npm run bench -- commands --baseline DIRECTORY`: how long an operator waits for commands that change nothing, against
 * another version.
 *
 * Each version runs through the real Pulumi CLI in a lab of its own. The preview is the first one, of an installation and a
 * migration. The `up` follows that migration, and includes its own preview, as it does without `--skip-preview`.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import Table from "cli-table3";
import { Command, Option } from "commander";
import { MigrationError } from "../../core/engine/errors";
import { getSecondsSince } from "../../core/engine/execution";
import { bootLab } from "../lab/lab";
import { PulumiStack } from "../lab/pulumi";
import { buildStackConfig } from "../lab/stack-config";
import { addSshLatency } from "./latency-proxy";
import { parseCount } from "./live-stack";
import { median, parseWholeNumber, printAimVerdict } from "./measurements";

interface Options {
  readonly scenario: "clickhouse" | "zookeeper";
  readonly roundTrips: readonly number[];
  readonly rounds: number;
  readonly baseline?: string;
  readonly verbose?: boolean;
}

/** The median duration in seconds, by command and round trip. */
type Measurements = ReadonlyMap<string, number>;

const MAX_RATIO = 0.5;
const ZNODES = 500;

export function createCommandsCommand(): Command {
  return new Command("commands")
    .description("pulumi preview, and a pulumi up without changes, against another version of this package")
    .option("--baseline <directory>", "a checkout of the other version", (path) => resolve(path))
    .option(
      "--round-trips <ms>",
      "between the operator and the hosts",
      (text) => text.split(",").map(parseWholeNumber),
      [0, 50],
    )
    .option("--rounds <count>", "of each command, whose median is reported", parseCount, 3)
    .addOption(
      new Option("--scenario <name>", "the lab").choices(["clickhouse", "zookeeper"]).default("clickhouse"),
    )
    .option("--verbose", "prints the output of each command")
    .action(benchCommands);
}

async function benchCommands({ baseline: checkout, ...options }: Options): Promise<void> {
  const baseline = checkout === undefined ? undefined : await measureCommands(options, checkout);
  const ours = await measureCommands(options);
  const table = new Table({ head: ["", ...ours.keys()], style: { head: [], border: [] } });
  const formatCells = (measured: Measurements) =>
    [...measured.values()].map((time) => `${time.toFixed(1)} s`);
  if (baseline) table.push(["baseline", ...formatCells(baseline)]);
  table.push(["this checkout", ...formatCells(ours)]);
  console.log(table.toString());
  for (const [label, seconds] of baseline ?? [])
    if (!printAimVerdict(label, (ours.get(label) ?? NaN) / seconds, MAX_RATIO)) process.exitCode = 1;
}

async function measureCommands(options: Options, checkout?: string): Promise<Measurements> {
  const directory = mkdtempSync(join(tmpdir(), "bench-stack-"));
  const lab = await bootLab({ scenario: options.scenario, znodes: ZNODES, replace: true });
  const config = buildStackConfig(lab.inventory);
  const link = await addSshLatency(config, 0);
  try {
    const stack = await PulumiStack.create(directory, config, checkout);
    const measured = new Map<string, number>();
    const measure = async (name: string, args: readonly string[]) => {
      for (const roundTripMs of options.roundTrips) {
        link.roundTripMs = roundTripMs;
        const times: number[] = [];
        while (times.length < options.rounds) times.push(await timeCommand(stack, args, options));
        measured.set(`${name}, ${roundTripMs} ms`, median(times));
      }
      link.roundTripMs = 0;
    };
    await measure("preview", ["preview"]);
    await timeCommand(stack, ["up", "--yes", "--skip-preview"], options);
    await measure("up", ["up", "--yes", "--expect-no-changes"]);
    return measured;
  } finally {
    link.close();
    await lab.down();
    rmSync(directory, { recursive: true, force: true });
  }
}

async function timeCommand(
  stack: PulumiStack,
  args: readonly string[],
  { verbose }: Options,
): Promise<number> {
  const startedAt = performance.now();
  const onLine = (line: string) =>
    verbose && console.log(`${getSecondsSince(startedAt).toFixed(1)} s  ${line}`);
  const { code, output } = await stack.run(args, { onLine });
  if (code !== 0)
    throw new MigrationError("bench-command-failed", `pulumi ${args.join(" ")} has failed:\n${output}`);
  return getSecondsSince(startedAt);
}
