/**
 * `tsx test/chaos/mover.ts target|source|destroy DIRECTORY`: runs one command of the operator, in a process that can be
 * killed.
 *
 * DIRECTORY holds arguments.json and the stack's state. If all goes well, it prints how many crash points it passed,
 * and exits with 0. Otherwise it prints the message that the user would read, and exits with 1.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { countCrashPointsPassed } from "../../core/migration/session/crash-point";
import type { Arguments } from "../lab/arguments";
import { StackState } from "./resources";

async function main(command: string, directory: string): Promise<void> {
  const args = JSON.parse(readFileSync(join(directory, "arguments.json"), "utf8")) as Arguments;
  const state = new StackState(join(directory, "state.json"));
  await (command === "destroy" ? state.destroy() : state.up({ ...args, active: command }));
  console.log(`crash points: ${countCrashPointsPassed()}`);
}

const [command = "", directory = ""] = process.argv.slice(2);
main(command, directory)
  .catch((error: unknown) => {
    console.error(error instanceof Error ? error.message : String(error));
    process.exitCode = 1;
  })
  // Exit at once, as when the engine ends a provider. Do not wait for connections that are kept for the next operation.
  .finally(() => process.exit());
