/**
 * What a `Host` can run, with the options and results.
 *
 * Starting a command on an SSH channel of its own costs a round trip, a login shell and sudo. So up to three processes stay
 * running on a host, and take commands from us:
 * - The _read shell_ runs queries, one after another.
 * - The _warm shell_ is started by `Host.warmUp` before the write pause, and runs brief scripts.
 * - The _resident program_ is a Python process, such as the cutover's agent, which answers requests (`../resident.ts`).
 */

// --- Scripts

/** A `.sh` file of this package with named parameters and a typed result (`../script.ts`), or a request to the resident program. */
export interface Script<Params, Result> {
  /** The file name, for error messages and for fakes. */
  readonly name: string;
  /** Whether the script runs as {@link Host.userCommand} does. */
  readonly runsUserCommand: boolean;
  /**
   * Whether checks that run together, as in a preflight, may share a cached result. See `engine/observation.ts`.
   * @default false
   */
  readonly isShared?: boolean;
  render(params: Params): ShellText;
  parse(result: RunResult): Result;
}

/** A script with its parameters filled in: the text for `sh -c`, and its arguments from `$1` on. */
export interface ShellText {
  readonly text: string;
  readonly args: readonly string[];
  /** Present only for a request to the resident program. `text` then merely starts that program, if it is not running yet. */
  readonly request?: ResidentRequest;
}

export interface ResidentRequest {
  /** The program's Python modules. */
  readonly sources: readonly (readonly [name: string, source: string])[];
  /** Selects what the program does, such as `thaw`. */
  readonly name: string;
  /** The request's parameters, which are sent as JSON. */
  readonly params: object;
}

// --- Options

export interface RunOptions {
  /** Standard input of the command. @default empty */
  readonly stdin?: string | Buffer;
  /** Milliseconds that the command may take. After that its channel is closed. @default 30000 */
  readonly timeoutMs?: number;
  /** Accepted exit codes. Any other code throws {@link CommandFailed}. @default [0] */
  readonly accept?: readonly number[] | "any";
}

export type QueryOptions = SharedShellQueryOptions | OwnChannelQueryOptions;

/** A query normally runs in the read shell, and has the default time limit. */
interface SharedShellQueryOptions extends Omit<RunOptions, "timeoutMs"> {
  readonly ownChannel?: false;
}

/** A query that starts a new command on an SSH channel of its own, where it holds up no other query. */
interface OwnChannelQueryOptions extends RunOptions {
  readonly ownChannel: true;
  readonly timeoutMs: number;
}

export interface ProgramOptions extends RunOptions {
  /** Whether the program changes nothing, so that it can run together with queries. @default false */
  readonly onlyReads?: boolean;
}

export interface CommandOptions extends Omit<RunOptions, "stdin"> {
  /**
   * Whether the command usually ends within seconds, which allows it to run in the warm shell.
   * @default false
   */
  readonly isBrief?: boolean;
  /**
   * Whether the command must run to its end if the connection is lost. Otherwise its next output would kill it with
   * SIGPIPE. Both of its streams then arrive as standard output. Not with `isBrief`.
   * @default false
   */
  readonly survivesDisconnect?: boolean;
  /** Only for a user's command, and not with `isBrief`. @default none */
  readonly env?: CommandEnvironment;
}

/** Additional environment variables. Their values appear in no process's arguments, and are never shell syntax. */
export type CommandEnvironment = Readonly<Record<string, string>>;

// --- Results

export interface RunResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A program on a host that runs until {@link HeldProcess.release} is called or our process dies. */
export interface HeldProcess {
  readonly firstLine: string;
  /**
   * Aborted, with the error as its reason, if the program ends or the connection is lost before
   * {@link HeldProcess.release}. Any lock that the program held is then lost too.
   */
  readonly lost?: AbortSignal;
  release(): Promise<void>;
}
