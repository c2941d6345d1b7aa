/** Prints the progress of an operation that the command line has started. */
import { createTimedProgress, type Caller } from "../core/migration/session/progress";
import { setActivity } from "./activity";

export function createConsoleCaller(): Caller {
  return { ...createTimedProgress((line) => console.log(line)), announce: setActivity };
}
