/** The command line of `npm run explore`. It runs in the bundle that `bundle.ts` builds. */
import { install } from "@sinonjs/fake-timers";
import { InvalidArgumentError, program } from "commander";
import { useClock } from "../operator-process";
import { explore, replay, type ExploreOptions } from "./explore";
import { parseSequence, type Sequence } from "./sequence";
import { printTraces } from "./trace";

const options = program
  .name("npm run explore --")
  .option("--seed <number>", "selects the sequences", parsePositiveInteger, 1 + (Date.now() % 1_000_000))
  .option("--sequences <number>", "how many to run", parsePositiveInteger, 100)
  .option("--replay <sequence>", "runs this sequence instead", parseReplayed)
  .option("--shrink", "shortens the failing sequences (default, except in a replay)")
  .option("--no-shrink")
  .option("--verbose", "prints every failing sequence, or in a replay the output of the commands")
  .option("--lab", "repeats the sequences on real servers, and compares them with the model (needs root)")
  .option(
    "--trace",
    "only prints the model's observations for that comparison, as a line of JSON for each sequence",
  )
  .parse()
  .opts<ExploreOptions & { replay?: Sequence; trace?: boolean }>();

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
const run = options.trace
  ? printTraces(options)
  : options.replay
    ? replay(options.replay, options, console.log)
    : explore({ shrink: true, ...options }, console.log);
void run.then((violations) => (process.exitCode = violations === 0 ? 0 : 1));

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
