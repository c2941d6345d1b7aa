/**
 * Defines the requests to a _resident program_: a Python program that keeps running on a host, because starting programs takes most
 * of a script's time. The cutover's agent is such a program. It must keep no state in memory apart from prepared requests, because
 * any request may go to a new process.
 *
 * A request has the type {@link Script}, so that it is sent and faked like any shell script:
 * 1. `Host.exec` renders it. The result has the shell text that would start the program, and the field `request`.
 * 2. Because of that field, `Host.exec` does not run the shell text, but passes both to the host's `ResidentPool`.
 * 3. The pool starts a process if none is idle, and sends it the request (`resident-pool.ts`).
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { ResidentRequest, Script } from "./contract";
import { readShellText } from "./script";

interface RequestCodec<Params, Result> {
  /** Turns the parameters into JSON data. */
  encode(params: Params): object;
  parse(output: string): Result;
}

/**
 * Returns the function that defines the requests to one program.
 * @param modules the names of the `.py` files in `directory`, each after those that it imports. The last is the main module
 * @example
 * const defineRequest = defineResidentProgram(__dirname, ["files", "agent"]);
 * const thaw = defineRequest("thaw", { encode, parse });
 * await host.exec(thaw, params);
 */
export function defineResidentProgram(directory: string, modules: readonly string[]) {
  const mainModule = modules.at(-1);
  let cachedSources: ResidentRequest["sources"] | undefined;

  /** The files are read when the first request is sent. */
  function loadSources(): ResidentRequest["sources"] {
    cachedSources ??= modules.map((name) => [name, readFileSync(join(directory, `${name}.py`), "utf8")]);
    return cachedSources;
  }

  function defineRequest<Params, Result>(
    name: string,
    codec: RequestCodec<Params, Result>,
  ): Script<Params, Result> {
    return {
      name: `${mainModule}.py ${name}`,
      runsUserCommand: false,
      render: (params) => ({
        text: readShellText(join(__dirname, "scripts/load-python.sh")),
        args: [],
        request: { sources: loadSources(), name, params: codec.encode(params) },
      }),
      parse: ({ stdout }) => codec.parse(stdout),
    };
  }
  return defineRequest;
}
