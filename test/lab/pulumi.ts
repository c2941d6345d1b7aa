/**
 * Runs the real Pulumi CLI like a user of this checkout, with its state in a separate directory.
 *
 * Each run gets its own process session (setsid), and the whole session is killed. Pulumi puts its plugins into
 * separate process groups, so killing only its group would leave the provider working on the hosts and holding our pipe
 * open.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { createInterface } from "node:readline";
import { parse, stringify } from "yaml";
import { MigrationError } from "../../core/engine/errors";
import { findAssets } from "./assets";
import { getCheckoutDir } from "./layout";
import { killProcessSession, listChildPids, listSessionPids, readCommandLine } from "./processes";
import { buildRelease, installPackage, type Release } from "./releases";
import { runAndCapture, runOrThrow, type Output } from "./shell";
import { STACK_CONFIG, STACK_NAME } from "./stack-config";

const PROJECT = "pulumi-zookeeper";
const TIMEOUT_EXIT_CODE = 124;

/**
 * The URL of a backend in `folder` that is still readable after the CLI was killed. By default, Pulumi rewrites a file
 * `<stack>.json.attrs` in place at each checkpoint (`setAttrs` in gocloud.dev's fileblob). If a kill leaves it empty,
 * every command fails with "failed to load checkpoint: EOF". With `metadata=skip`, there is no such file.
 */
export function toFileBackendUrl(folder: string): string {
  return `file://${folder}?metadata=skip`;
}

/** Returns the CLI's home directory and state backend directory, both under `folder`. */
export function getPulumiDirectories(folder: string): { readonly home: string; readonly state: string } {
  return { home: join(folder, "home"), state: join(folder, "state") };
}

/**
 * Returns the environment variables that point the CLI at {@link getPulumiDirectories}.
 * @param path directories that come first on PATH
 * @throws MigrationError if the CLI is not set up
 */
export function buildPulumiEnvironment(folder: string, path: readonly string[] = []): Record<string, string> {
  const bin = findAssets().pulumiBin;
  if (bin === undefined)
    throw new MigrationError("lab-pulumi-missing", "Pulumi's CLI is not there. Run: npm run setup");
  const { home, state } = getPulumiDirectories(folder);
  return {
    PATH: [...path, bin, process.env.PATH].join(":"),
    PULUMI_HOME: home,
    PULUMI_BACKEND_URL: toFileBackendUrl(state),
    // Nothing in the lab is secret, but Pulumi would ask for a passphrase if there were none.
    PULUMI_CONFIG_PASSPHRASE: "lab",
    PULUMI_SKIP_UPDATE_CHECK: "true",
    // Save CPU time: GOGC makes the CLI collect garbage less often, and Node starts faster without extra certificates.
    GOGC: "400",
    NODE_EXTRA_CA_CERTS: "",
  };
}

export interface PulumiResult {
  /** The CLI's exit code, or 124 if the run was killed, for example on timeout. */
  readonly code: number;
  /** stdout and stderr interleaved in order of arrival, without Pulumi's progress dots. */
  readonly output: string;
}

export interface PulumiOptions {
  /** @default 600 000 */
  readonly timeoutMs?: number;
  /** Added to the CLI's environment; the program and the provider inherit it. */
  readonly env?: Readonly<Record<string, string>>;
  /** Called with each line of output as it arrives. */
  readonly onLine?: (line: string) => void;
}

/** A stack of this checkout's program, with a `file://` backend below `folder`. */
export class PulumiStack {
  env: Readonly<Record<string, string>>;

  /** Called with the command, such as `up`, before it runs. The function that it returns is called if the command succeeds. */
  watchCommand?: (command: string | undefined) => () => void;

  /** A command that runs Pulumi and this package's own command, which it gets as its last arguments. */
  commandPrefix: readonly string[] = [];

  readonly configPath: string;

  private constructor(
    readonly folder: string,
    /** The directory with Pulumi.yaml. */
    readonly project: string,
    /** The directory with this package's package.json. */
    private readonly packageDir = project,
  ) {
    this.env = buildPulumiEnvironment(folder);
    this.configPath = join(project, basename(STACK_CONFIG));
  }

  /**
   * Builds the program if its sources have changed, and creates an empty stack. Deletes the earlier state in `folder`.
   * @param checkout the project to run. @default this checkout
   */
  static async create(
    folder: string,
    config: Readonly<Record<string, unknown>>,
    checkout = getCheckoutDir(),
  ): Promise<PulumiStack> {
    await runOrThrow([process.execPath, join(checkout, "scripts/build.mjs")]);
    return new PulumiStack(folder, checkout).initialize(config);
  }

  /** Like {@link create}, but in a project of its own, which has that release as its package. */
  static async createWithRelease(
    folder: string,
    config: Readonly<Record<string, unknown>>,
    release: Release,
  ): Promise<PulumiStack> {
    const project = join(folder, "project");
    const packageDir = await installPackage(await buildRelease(release), project);
    return new PulumiStack(folder, project, packageDir).initialize(config);
  }

  /** Replaces the package of a stack from {@link createWithRelease} with this checkout, and changes nothing else. */
  async upgradeToCheckout(): Promise<void> {
    if (this.packageDir === this.project) throw new Error("the stack runs in a checkout, not with a release");
    await runOrThrow([process.execPath, join(getCheckoutDir(), "scripts/build.mjs")]);
    await installPackage(getCheckoutDir(), this.project);
  }

  /** The script of this package's own command. */
  get cliPath(): string {
    const manifest = readFileSync(join(this.packageDir, "package.json"), "utf8");
    const { bin } = JSON.parse(manifest) as { bin: Record<typeof PROJECT, string> };
    return join(this.packageDir, bin[PROJECT]);
  }

  /**
   * Continues with an empty stack in another backend, and the same configuration.
   * @param backendEnv `PULUMI_BACKEND_URL` and the backend's credentials
   */
  async switchBackend(backendEnv: Readonly<Record<string, string>>): Promise<void> {
    this.env = { ...this.env, ...backendEnv };
    await this.runOrThrow(["stack", "init", STACK_NAME]);
  }

  /** Where plan pages and reports go, unless the configuration says otherwise. */
  get reports(): string {
    return join(this.folder, "reports");
  }

  /**
   * Replaces the stack's configuration. Keys are given without the project prefix. By default, reports go next to the
   * state.
   */
  configure(config: Readonly<Record<string, unknown>>): void {
    const before = existsSync(this.configPath)
      ? (parse(readFileSync(this.configPath, "utf8")) as Record<string, unknown> | null)
      : {};
    const keys = Object.entries({ reports: this.reports, ...config }).map(
      ([key, value]) => [`${PROJECT}:${key}`, value] as const,
    );
    writeFileSync(this.configPath, stringify({ ...before, config: Object.fromEntries(keys) }));
  }

  up(args: readonly string[] = [], options?: PulumiOptions): Promise<PulumiResult> {
    return this.run(["up", "--yes", "--skip-preview", ...args], options);
  }

  preview(args: readonly string[] = [], options?: PulumiOptions): Promise<PulumiResult> {
    return this.run(["preview", ...args], options);
  }

  destroy(args: readonly string[] = [], options?: PulumiOptions): Promise<PulumiResult> {
    return this.run(["destroy", "--yes", "--skip-preview", ...args], options);
  }

  /** The stack's state as `pulumi stack export` prints it, secrets as they are stored. */
  async export(): Promise<string> {
    return this.runOrThrow(["stack", "export"]);
  }

  async outputs(): Promise<Record<string, unknown>> {
    return JSON.parse(await this.runOrThrow(["stack", "output", "--json"])) as Record<string, unknown>;
  }

  /** Runs this package's own command on the stack. */
  runCli(args: readonly string[], options: Pick<PulumiOptions, "env"> = {}): Promise<Output> {
    const env = Object.entries({ ...this.env, ...options.env }).map(([name, value]) => `${name}=${value}`);
    const cli = [...this.commandPrefix, process.execPath, this.cliPath];
    return runAndCapture(["env", "-C", this.project, ...env, ...cli, ...args, ...getStackOption(args)]);
  }

  async run(args: readonly string[], options: PulumiOptions = {}): Promise<PulumiResult> {
    const onSuccess = this.watchCommand?.(args[0]);
    const result = await this.start(args, options).done;
    if (result.code === 0) onSuccess?.();
    return result;
  }

  /** Starts a command and does not wait for it, so that a test can inspect or break things while it runs. */
  start(args: readonly string[], options: PulumiOptions = {}): PulumiRun {
    const plain = ["--non-interactive", "--color", "never", ...getSuppressProgressOption(args)];
    return new PulumiRun([...args, ...plain, ...getStackOption(args)], {
      cwd: this.project,
      commandPrefix: this.commandPrefix,
      ...options,
      env: { ...this.env, ...options.env },
    });
  }

  private async initialize(config: Readonly<Record<string, unknown>>): Promise<this> {
    rmSync(this.configPath, { force: true });
    for (const path of Object.values(getPulumiDirectories(this.folder))) {
      rmSync(path, { recursive: true, force: true });
      mkdirSync(path, { recursive: true });
    }
    await this.runOrThrow(["stack", "init", STACK_NAME]);
    this.configure(config);
    return this;
  }

  private async runOrThrow(args: readonly string[]): Promise<string> {
    const { code, output } = await this.run(args);
    if (code !== 0) throw new Error(`pulumi ${args.join(" ")} ended with ${code}: ${output}`);
    return output;
  }
}

/** A running Pulumi command. */
export class PulumiRun {
  /** Resolves once all processes of the run have exited, even if the CLI failed. */
  readonly done: Promise<PulumiResult>;
  private readonly child: ChildProcess;
  private text = "";
  private keepsChildrenAlive = false;

  constructor(
    args: readonly string[],
    options: PulumiOptions & { readonly cwd?: string; readonly commandPrefix?: readonly string[] },
  ) {
    const [program = "", ...programArgs] = [...(options.commandPrefix ?? []), "pulumi", ...args];
    const child = spawn(program, programArgs, {
      cwd: options.cwd ?? getCheckoutDir(),
      env: { ...process.env, ...options.env },
      // Starts a new session: `detached` calls setsid.
      detached: true,
      stdio: ["ignore", "pipe", "pipe"],
    });
    this.child = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => (this.text += text));
      if (options.onLine) createInterface({ input: stream }).on("line", options.onLine);
    }
    const timer = setTimeout(() => this.end(), options.timeoutMs ?? 600_000);
    this.done = new Promise<PulumiResult>((resolve, reject) => {
      child.on("error", reject);
      // Kill whatever the CLI has left running. Such processes keep our pipe open, so "close" would never be emitted.
      child.on(
        "exit",
        () => child.pid !== undefined && !this.keepsChildrenAlive && killProcessSession(child.pid),
      );
      child.on("close", (code) => resolve({ code: code ?? TIMEOUT_EXIT_CODE, output: this.text }));
    }).finally(() => clearTimeout(timer));
  }

  get pid(): number {
    if (this.child.pid === undefined) throw new Error("pulumi did not start");
    return this.child.pid;
  }

  /** The output so far. */
  get output(): string {
    return this.text;
  }

  /** Sends SIGINT to the CLI's process group, as a terminal does on ^C. */
  interrupt(): void {
    process.kill(-this.pid, "SIGINT");
  }

  /** Kills the CLI, its language host, the program and the provider. */
  end(): void {
    killProcessSession(this.pid);
  }

  /** Like {@link end}, but first kills the recovery process, which is in a session of its own. */
  loseMachine(): void {
    for (const pid of listSessionPids(this.pid).flatMap(listChildPids))
      if (readCommandLine(pid).includes("recovery-main")) killProcessSession(pid);
    this.end();
  }

  /** Kills only the CLI. The processes that it started keep running. */
  killCli(): void {
    this.keepsChildrenAlive = true;
    process.kill(this.pid, "SIGKILL");
  }
}

/** Returns `--stack NAME`, or nothing for the commands that do not accept it. */
export function getStackOption(args: readonly string[]): string[] {
  const [command, subcommand] = args;
  const hasNone = command === "replay-events" || (command === "stack" && subcommand === "init");
  return hasNone || args.includes("--stack") ? [] : ["--stack", STACK_NAME];
}

/**
 * Returns `--suppress-progress` for the commands that accept it. Without a terminal, Pulumi otherwise prints
 * `@ updating....` as a progress indicator, and other output can land in the middle of that line.
 */
function getSuppressProgressOption([command = ""]: readonly string[]): string[] {
  return ["preview", "up", "refresh", "destroy"].includes(command) ? ["--suppress-progress"] : [];
}
