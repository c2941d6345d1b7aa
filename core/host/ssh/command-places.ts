/**
 * The four places in which a command can run on a host. `command-runner.ts` chooses among them.
 *
 * - An SSH channel of its own (`run.ts`) always works, but costs a second round trip, a login shell and sudo.
 * - The read shell (`run-read.ts`) runs concurrent queries in one round trip.
 * - The warm shell (`warm-shell.ts`) is started before the write pause, and then runs short scripts while it is free.
 * - The resident program (`../resident.ts`) is a Python process that answers the requests that are defined for it.
 *
 * Every request is counted with `reportRequest`, for tests and benchmarks. The two shells do that themselves.
 */
import { quote } from "../../engine/commands";
import { CommandFailed } from "../../engine/errors";
import type { CommandOptions, HeldProcess, RunOptions, RunResult, ShellText } from "../contract";
import { ResidentPool, toResidentCall } from "../resident-pool";
import { toArgv } from "../script";
import { STDIN_SHELL_ARGV } from "../user-command";
import type { ExecContext } from "./exec-context";
import { reportRequest } from "./requests";
import { SshResidentProcess } from "./resident-process";
import { DEFAULT_TIMEOUT_MS, MAX_OUTPUT_BYTES, runProgram, runUserCommand, spawnHeldProcess } from "./run";
import { runRead } from "./run-read";
import type { UnfinishedReads } from "./unfinished-reads";
import { WarmShell } from "./warm-shell";

export interface NamedText extends ShellText {
  /** The script's file name, or the program. */
  readonly name: string;
}

const MAX_EXIT_CODE_WITHOUT_SIGNAL = 128;

export class CommandPlaces {
  readonly warmShell: WarmShell;
  readonly residents: ResidentPool;
  private readonly hostName: string;

  /** @param unlocked starts the programs that keep running, which must not hold the host lock */
  constructor(
    private readonly unlocked: ExecContext,
    private readonly reads: UnfinishedReads,
  ) {
    this.hostName = unlocked.connection.name;
    this.warmShell = new WarmShell(unlocked);
    this.residents = new ResidentPool((loader, input) => new SshResidentProcess(unlocked, loader, input));
  }

  runInOwnChannel(
    context: ExecContext,
    { name, argv }: { readonly name: string; readonly argv: readonly string[] },
    options: RunOptions,
  ): Promise<RunResult> {
    reportRequest(this.hostName, [name], { opensSession: true });
    return runProgram(context, argv, options);
  }

  runUserTextInOwnChannel(
    context: ExecContext,
    { name, text, args }: NamedText,
    options: CommandOptions,
  ): Promise<RunResult> {
    reportRequest(this.hostName, [name], { opensSession: true });
    return runUserCommand(context, text, { ...options, args });
  }

  spawnInOwnChannel(
    rendered: NamedText,
    options: { readonly input?: string; readonly timeoutMs: number },
  ): Promise<HeldProcess> {
    reportRequest(this.hostName, [rendered.name], { opensSession: true });
    return spawnHeldProcess(this.unlocked, toArgv(rendered), options);
  }

  /** The `description` names the command in errors. */
  async runInReadShell(
    context: ExecContext,
    read: NamedText & { readonly description: string },
    { accept = [0] }: RunOptions,
  ): Promise<RunResult> {
    const limits = { timeoutMs: DEFAULT_TIMEOUT_MS, maxBytes: MAX_OUTPUT_BYTES };
    const result = await this.reads.track(runRead(context, { ...read, ...limits }));
    const { code, stderr } = result;
    const stdout = result.stdout.toString("utf8");
    if (code > MAX_EXIT_CODE_WITHOUT_SIGNAL)
      throw new CommandFailed(this.hostName, read.description, { code, output: "its output is incomplete" });
    if (accept === "any" || accept.includes(code)) return { code, stdout, stderr };
    throw new CommandFailed(this.hostName, read.description, { code, output: stderr.trim() || stdout });
  }

  runInWarmShell({ hostLock }: ExecContext, rendered: NamedText): Promise<RunResult> {
    return this.warmShell.run({ name: rendered.name, argv: toArgv(rendered), hostLock });
  }

  /** Passes the text on standard input, so that it is in the arguments of no process, where its own `pkill -f` would find it. */
  runUserTextInWarmShell(
    { hostLock }: ExecContext,
    { name, text, args }: NamedText,
    options: CommandOptions,
  ): Promise<RunResult> {
    const stdin = `set -- ${args.map(quote).join(" ")}\n${text}`;
    const timeoutMs = options.timeoutMs ?? DEFAULT_TIMEOUT_MS;
    return this.warmShell.run({ name, argv: STDIN_SHELL_ARGV, hostLock, stdin, timeoutMs });
  }

  /** With `onlyPrepares`, the program keeps the request for later instead of running it. */
  async sendToResident(
    { hostLock }: ExecContext,
    rendered: NamedText,
    options: { readonly onlyPrepares?: boolean } = {},
  ): Promise<RunResult> {
    await hostLock?.acquire();
    reportRequest(this.hostName, [rendered.name]);
    const call = toResidentCall(rendered);
    const result = options.onlyPrepares
      ? await this.residents.prepare(call, hostLock?.args)
      : await this.residents.run(call, hostLock?.args);
    if (result.code === 0) return result;
    throw new CommandFailed(this.hostName, rendered.name, { code: result.code, output: result.stdout });
  }
}
