/** The command line of `npm run explore`. It runs in the bundle that `bundle.ts` builds. */
import { isMainThread } from "node:worker_threads";
import { install } from "@sinonjs/fake-timers";
import { InvalidArgumentError, Option, program } from "commander";
import { useClock } from "../operator-process";
import { explore, replay, searchForMutant, type ExploreOptions } from "./explore";
import { GRIDS } from "./grids";
import { runWorkerJob } from "./jobs";
import { sweepReads } from "./read-sweep";
import { parseSequence, type Sequence } from "./sequence";
import { printTraces } from "./trace";

const options = program
  .name("npm run explore --")
  .option("--seed <number>", "selects the sequences", parsePositiveInteger, 1 + (Date.now() % 1_000_000))
  .option("--sequences <number>", "how many to run", parsePositiveInteger, 100)
  .addOption(
    new Option("--minutes <number>", "runs sequences for this long")
      .argParser(parsePositiveInteger)
      .implies({ sequences: Infinity }),
  )
  .option("--jobs <number>", "how many threads run them", parsePositiveInteger, 1)
  .addOption(
    new Option(
      "--mutant <name>",
      "inserts this bug of mutant-list.ts, and counts the sequences until it is found",
    ).conflicts("jobs"),
  )
  .addOption(
    new Option("--near-past-bugs", "continues the sequences of past-bugs.ts in new ways").conflicts([
      "mutant",
      "lab",
      "trace",
    ]),
  )
  .addOption(
    new Option("--harsh", "runs longer sequences, with more faults").conflicts([
      "nearPastBugs",
      "lab",
      "trace",
    ]),
  )
  .addOption(
    new Option("--grids [names...]", "kills operations in every state, instead of running random sequences")
      .choices(Object.keys(GRIDS))
      .conflicts(["harsh", "nearPastBugs", "lab", "trace"]),
  )
  .option(
    "--reads [regex]",
    "fails each read of the commands in hazards.ts, or of the hazards with such a name",
  )
  .option(
    "--sample <number>",
    "with --reads, tries only this many faults for each hazard",
    parsePositiveInteger,
  )
  .addOption(new Option("--original <bundle>").hideHelp())
  .option("--replay <sequence>", "runs this sequence instead", parseReplayed)
  .option("--shrink", "shortens the failing sequences (default, except with --replay or --mutant)")
  .option("--no-shrink")
  .option("--verbose", "prints every failing sequence, or in a replay the output of the commands")
  .option("--lab", "repeats the sequences on real servers, and compares them with the model (needs root)")
  .option(
    "--trace",
    "only prints the model's observations for that comparison, as a line of JSON for each sequence",
  )
  .parse()
  .opts<
    ExploreOptions & {
      replay?: Sequence;
      trace?: boolean;
      original?: string;
      reads?: string | true;
      sample?: number;
    }
  >();

const clock = install({
  toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "Date", "performance"],
});
useClock({
  getTimerCount: () => clock.countTimers(),
  advanceTimersToNextTimer() {
    clock.next();
    // Like Jest, also run the other timers that are due at this moment.
    clock.tick(0);
  },
  clearAllTimers: () => clock.reset(),
  setSystemTime: (epochMs) => clock.setSystemTime(epochMs),
});

// The product creates many errors that it handles itself, and their stack traces are slow to collect.
if (!options.replay) Error.stackTraceLimit = 0;
// Node would exit with 0 if the run were left waiting for nothing.
process.exitCode = 1;
void run().then((hasPassed) => (process.exitCode = hasPassed ? 0 : 1));

async function run(): Promise<boolean> {
  if (!isMainThread) return runWorkerJob().then(() => true);
  if (options.reads) {
    const hazard = options.reads === true ? undefined : options.reads;
    return (await sweepReads({ hazard, sample: options.sample }, console.log)).length === 0;
  }
  if (options.trace) return (await printTraces(options)) === 0;
  if (options.replay) return (await replay(options.replay, options, console.log)) === 0;
  if (options.original) return searchForMutant(options.original, options, console.log);
  return (await explore({ shrink: true, ...options }, console.log)) === 0;
}

function parsePositiveInteger(text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new InvalidArgumentError("Expected a positive integer.");
  return Number(text);
}

function parseReplayed(text: string): Sequence {
  try {
    return parseSequence(text);
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message);
  }
}
