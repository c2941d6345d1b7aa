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
import { FOUND } from "./finding";
import type { Share, Verdict } from "./lane";
import { SUBJECTS_OF } from "./subjects";
import { tableOf } from "./table";

interface Options {
  readonly scenario: keyof typeof SUBJECTS_OF;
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
  const subjects = SUBJECTS_OF[scenario];
  // Split each subject into as many parts as there are lanes, because one subject may take twice as long as another.
  const shares = subjects.flatMap((subject) =>
    Array.from({ length: lanes }, (_, part): Share => ({
      subject,
      part,
      parts: lanes,
      ...choices,
    })),
  );
  let interrupted = false;
  process.on("SIGINT", () => {
    interrupted = true;
    shares.length = 0;
    console.log("interrupted: finishing what is under way");
  });
  const ends: End[] = [];
  const lane = async (number: number) => {
    for (let share = shares.shift(); share; share = shares.shift()) ends.push(await carryOut(share, number));
  };
  await Promise.all(Array.from({ length: lanes }, (_, number) => lane(LAB_NUMBER + number)));
  const verdicts = ends.flatMap(({ verdict }) => verdict ?? []);
  console.log(`\n${tableOf(verdicts)}`);
  const wrong = verdicts.some(({ relays, outcomes, atLast }) =>
    [...relays, ...outcomes, { findings: atLast }].some(({ findings }) => findings.length > 0),
  );
  const failed = ends.find(({ code }) => code !== 0);
  process.exitCode = wrong ? FOUND : (failed?.code ?? (interrupted ? INTERRUPTED : 0));
}

/** The exit code of a command that ^C ended, as in a shell. */
const INTERRUPTED = 130;

interface End {
  readonly code: number;
  /** Undefined if the lane was killed. */
  readonly verdict: Verdict | undefined;
}

async function carryOut(share: Share, lab: number): Promise<End> {
  const child = fork(join(__dirname, "lane.ts"), [JSON.stringify(share)], {
    execArgv: ["--import", "tsx"],
    env: { ...process.env, PULUMI_ZOOKEEPER_LAB: String(lab) },
  });
  let verdict: Verdict | undefined;
  child.on("message", (message) => (verdict = message as Verdict));
  const [code] = (await once(child, "close")) as [number | null];
  return { code: code ?? 1, verdict };
}

/** The most memory that the servers of one lab use. */
const LANE_BYTES = 4 * 2 ** 30;
const LANES = Math.max(1, Math.min(availableParallelism(), Math.floor(totalmem() / LANE_BYTES)));

function wholeNumber(value: string): number {
  if (!/^\d+$/.test(value)) throw new InvalidArgumentError("expected a whole number");
  return Number(value);
}

function oneOrMore(value: string): number {
  if (wholeNumber(value) < 1) throw new InvalidArgumentError("expected 1 or more");
  return wholeNumber(value);
}

void new Command("chaos")
  .addOption(
    new Option("--scenario <name>", "what is moved; clickhouse has the default strategy")
      .choices(Object.keys(SUBJECTS_OF))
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
  .option("--lanes <n>", "labs at a time, a core and some 4 GiB of memory each", oneOrMore, LANES)
  .option("--points <n>", "only this many crash points, chosen by the seed (default: all)", wholeNumber)
  .addOption(
    new Option("--only <direction>", "kill only in this direction").choices(
      DIRECTIONS.map(({ name }) => name),
    ),
  )
  .option(
    "--seed <n>",
    "seed for the order and the choice of crash points",
    wholeNumber,
    Date.now() % 100_000,
  )
  .option("--no-relays", "only single crash points, and no runs that are killed repeatedly")
  .option("--bail", "end each lane at its first finding", false)
  .option("--resume", "continue an earlier run, without repeating what it tried", false)
  .showHelpAfterError()
  .action(main)
  .parseAsync();
