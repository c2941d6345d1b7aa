/**
 * `npm run chaos`: tries every crash point of every direction, shows its progress, and prints
 * a table at the end. It exits with 0 only if nothing was found.
 *
 * Several lanes run in parallel, because a lane spends half of its time waiting. Each is a process with its own lab.
 * After ^C, each lane finishes what it is doing. The table then shows what was tried, and the command exits with 130.
 * --resume continues an interrupted run.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { availableParallelism, totalmem } from "node:os";
import { join } from "node:path";
import { Command, InvalidArgumentError, Option } from "commander";
import { LAB_NUMBER } from "../lab/layout";
import { FAULTS, type Fault } from "./choose";
import { DIRECTIONS } from "./explore";
import { FINDINGS_EXIT_CODE } from "./finding";
import type { Shard, LaneResult } from "./lane";
import { SCENARIO_SUBJECTS } from "./subjects";
import { formatResultsTable } from "./table";

interface Options {
  readonly scenario: keyof typeof SCENARIO_SUBJECTS;
  readonly fault: Fault;
  readonly lanes: number;
  readonly points?: number;
  readonly only?: string;
  readonly seed: number;
  readonly resume: boolean;
  readonly relays: boolean;
  readonly bail: boolean;
}

async function main({ scenario, lanes, ...choices }: Options): Promise<void> {
  const subjects = SCENARIO_SUBJECTS[scenario];
  // Split each subject into as many parts as there are lanes, because one subject may take twice as long as another.
  const shards = subjects.flatMap((subject) =>
    Array.from({ length: lanes }, (_, part): Shard => ({
      subject,
      part,
      parts: lanes,
      ...choices,
    })),
  );
  let interrupted = false;
  process.on("SIGINT", () => {
    interrupted = true;
    shards.length = 0;
    console.log("interrupted: finishing what is under way");
  });
  const ends: LaneExit[] = [];
  const runRemainingShards = async (number: number) => {
    for (let shard = shards.shift(); shard; shard = shards.shift()) ends.push(await runLane(shard, number));
  };
  await Promise.all(Array.from({ length: lanes }, (_, number) => runRemainingShards(LAB_NUMBER + number)));
  const verdicts = ends.flatMap(({ verdict }) => verdict ?? []);
  console.log(`\n${formatResultsTable(verdicts)}`);
  const hasFindings = verdicts.some(({ relays, outcomes, atLast }) =>
    [...relays, ...outcomes, { findings: atLast }].some(({ findings }) => findings.length > 0),
  );
  const failed = ends.find(({ code }) => code !== 0);
  process.exitCode = hasFindings
    ? FINDINGS_EXIT_CODE
    : (failed?.code ?? (interrupted ? SIGINT_EXIT_CODE : 0));
}

/** The exit code of a command that ^C ended, as in a shell. */
const SIGINT_EXIT_CODE = 130;

interface LaneExit {
  readonly code: number;
  /** Undefined if the lane was killed. */
  readonly verdict: LaneResult | undefined;
}

async function runLane(shard: Shard, lab: number): Promise<LaneExit> {
  const child = fork(join(__dirname, "lane.ts"), [JSON.stringify(shard)], {
    execArgv: ["--import", "tsx"],
    env: { ...process.env, PULUMI_ZOOKEEPER_LAB: String(lab) },
  });
  let verdict: LaneResult | undefined;
  child.on("message", (message) => (verdict = message as LaneResult));
  const [code] = (await once(child, "close")) as [number | null];
  return { code: code ?? 1, verdict };
}

/** The most memory that the servers of one lab use. */
const LANE_BYTES = 4 * 2 ** 30;
const LANES = Math.max(1, Math.min(availableParallelism(), Math.floor(totalmem() / LANE_BYTES)));

function parseWholeNumber(value: string): number {
  if (!/^\d+$/.test(value)) throw new InvalidArgumentError("expected a whole number");
  return Number(value);
}

function parsePositiveInteger(value: string): number {
  if (parseWholeNumber(value) < 1) throw new InvalidArgumentError("expected 1 or more");
  return parseWholeNumber(value);
}

void new Command("chaos")
  .addOption(
    new Option("--scenario <name>", "what is moved; clickhouse has the default options")
      .choices(Object.keys(SCENARIO_SUBJECTS))
      .default("clickhouse"),
  )
  .addOption(
    new Option(
      "--fault <kind>",
      "at each crash point: kill the command, or make ZooKeeper hosts unreachable for it",
    )
      .choices(FAULTS)
      .default("kill"),
  )
  .option("--lanes <n>", "labs at a time, a core and some 4 GiB of memory each", parsePositiveInteger, LANES)
  .option("--points <n>", "only this many crash points, chosen by the seed (default: all)", parseWholeNumber)
  .addOption(
    new Option("--only <direction>", "kill only in this direction").choices(
      DIRECTIONS.map(({ name }) => name),
    ),
  )
  .option(
    "--seed <n>",
    "seed for the order and the choice of crash points",
    parseWholeNumber,
    Date.now() % 100_000,
  )
  .option("--no-relays", "only single crash points, and no runs that are killed repeatedly")
  .option("--bail", "end each lane at its first finding", false)
  .option("--resume", "continue an earlier run, without repeating what it tried", false)
  .showHelpAfterError()
  .action(main)
  .parseAsync();
