/**
 * Sends requests to a resident program: a Python program that keeps running on a host, because starting programs takes most of
 * a script's time. The cutover's agent is such a program. A request is a {@link Script}, so it is sent with `Host.exec`, and faked
 * like any other.
 *
 * Each {@link Message} is one line of JSON, and its answer is the line `EXIT_CODE OUTPUT`. A request's parameters may hold long
 * scripts, which would cost a further round trip during TCP's slow start. So `Host.warmUp` can send them before the write pause,
 * which _prepares_ the request. During the pause, a short message then runs it.
 *
 * The program must keep no other state in memory, because any request may go to a new process.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { ResidentRequest, RunResult, Script, ShellText } from "./contract";
import { readShellText } from "./script";

interface Message {
  readonly name: string;
  /** Identifies a prepared request. */
  readonly id?: number;
  /** The arguments of `enter_turn` (`ssh/scripts/enter-turn.sh`), with which the program takes the host lock. */
  readonly hostLock?: readonly string[];
  /** Makes the program keep the request under its `id`, instead of running it. */
  readonly onlyPrepares?: true;
  /** Without them, the program runs the prepared request with this `id`, or else answers {@link UNPREPARED}. */
  readonly params?: object;
}

/** The exit code of a request that was sent without its parameters to a process that has not prepared it. */
const UNPREPARED = 2;

/** One process of the program. It takes and returns lines without their line breaks, which it adds and removes itself. */
export interface ResidentProcess {
  send(line: string): Promise<string>;
  end(): Promise<void>;
}

/**
 * @param loader the shell text that starts Python (`scripts/load-python.sh`)
 * @param firstLine the program's modules, which the loader reads before the first message
 */
type StartProcess = (loader: string, firstLine: string) => ResidentProcess;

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

/** The processes of the resident program on one host. */
export class ResidentPool {
  /**
   * The processes that have no request, the most recently used one last. If there is none, a request starts another process
   * instead of waiting for a busy one, which may be stuck on a disk that hangs.
   */
  private readonly idle: ResidentProcess[] = [];
  /** By the name and parameters of each request that has been prepared. */
  private readonly preparedIds = new Map<string, number>();

  constructor(private readonly startProcess: StartProcess) {}

  /** Sends a request in advance, without running it. */
  async prepare(script: ShellText, hostLock?: readonly string[]): Promise<RunResult> {
    const { name, params } = getRequest(script);
    const key = toRequestKey(name, params);
    const nextId = this.preparedIds.size;
    const id = this.preparedIds.get(key) ?? nextId;
    this.preparedIds.set(key, id);
    const message: Message = { name, id, hostLock, onlyPrepares: true, params };
    return this.withProcess(script, (resident) => exchange(resident, message));
  }

  async run(script: ShellText, hostLock?: readonly string[]): Promise<RunResult> {
    const { name, params } = getRequest(script);
    const id = this.preparedIds.get(toRequestKey(name, params));
    return this.withProcess(script, async (resident) => {
      if (id !== undefined) {
        const result = await exchange(resident, { name, id, hostLock });
        // This may be another process than the one that has prepared the request. It then needs the parameters after all.
        if (result.code !== UNPREPARED) return result;
      }
      return exchange(resident, { name, id, hostLock, params });
    });
  }

  async end(): Promise<void> {
    await Promise.all(this.idle.splice(0).map((resident) => resident.end()));
  }

  /** Lends an idle or a new process to `use`. If that throws, the process is not used again. */
  private async withProcess(
    script: ShellText,
    use: (resident: ResidentProcess) => Promise<RunResult>,
  ): Promise<RunResult> {
    const resident =
      this.idle.pop() ?? this.startProcess(script.text, formatModules(getRequest(script).sources));
    const result = await use(resident);
    this.idle.push(resident);
    return result;
  }
}

function getRequest({ request }: ShellText): ResidentRequest {
  if (!request) throw new TypeError("this script is not a request to a resident program");
  return request;
}

function toRequestKey(name: string, params: object): string {
  return JSON.stringify([name, params]);
}

async function exchange(resident: ResidentProcess, message: Message): Promise<RunResult> {
  return parseAnswer(await resident.send(JSON.stringify(message)));
}

/** Parses the line `EXIT_CODE OUTPUT`. */
function parseAnswer(line: string): RunResult {
  const [, code, stdout = ""] = /^(\d+) (.*)/s.exec(line) ?? [];
  return { code: Number(code), stdout, stderr: "" };
}

/** Formats the line that `scripts/load-python.sh` reads first: ten digits with the length of the rest, and the modules as JSON. */
function formatModules(sources: ResidentRequest["sources"]): string {
  const json = JSON.stringify(sources);
  // The loader must also consume the line break that the `ResidentProcess` adds.
  const length = Buffer.byteLength(`${json}\n`);
  return `${String(length).padStart(10, "0")}${json}`;
}
