/**
 * Fake hosts with their files in a map. A test fakes scripts with `on`. Ports refuse connections. Any other request is
 * an error.
 */
import { createHash } from "node:crypto";
import { HostUnreachable, UnknownHost, MigrationError } from "../../core/engine/errors";
import type { Step, HandlerContext } from "../../core/engine/step";
import { DialFailed } from "../../core/host/contract";
import type { Host, HeldProcess, RunOptions, RunResult, Script, WrittenFile } from "../../core/host/contract";
import { pingScript } from "../../core/host/reachable";
import { findUnsafeLinksScript, makeDirectoriesScript, removePathScript } from "../../core/host/safe-paths";
import { makePrivateDirectoryScript } from "../../core/journal/state-directory";
import { checkMountPointScript } from "../../core/journal/in-place";
import { copyOriginalScript, readModeAndOwnerScript } from "../../core/journal/originals";
import { findObstaclesScript } from "../../core/journal/replaceable";
import type { ActiveSide } from "../../core/engine/operation";
import type { ExistingArgs } from "../../core/zookeeper/config/args";
import type { Arguments, RuntimeContext } from "../../core/zookeeper/steps/definition/runtime";
import { NO_ARGUMENTS } from "../../core/zookeeper/steps/definition/arguments";
import type { Ensemble } from "../../core/zookeeper/server/ensemble";
import { toEnsemble } from "../../core/zookeeper/server/build-ensemble";
import { fakeIdleHost } from "./sockets";

export class FakeHost implements Host {
  readonly files = new Map<string, Buffer>();
  /** The reason why the host cannot be reached. Absent for a reachable host. */
  down?: string;
  /** Whether its disk is full. */
  full = false;
  /** The first line that a held program prints. */
  holds = "locked";
  released = 0;
  readonly lost = new AbortController();

  constructor(
    readonly name: string,
    readonly address = name,
  ) {
    // Basic file operations, on a host that has no links, mount points or real directories.
    this.on(pingScript, () => true)
      .on(makeDirectoriesScript, () => undefined)
      .on(makePrivateDirectoryScript, () => undefined)
      .on(removePathScript, () => undefined)
      .on(findUnsafeLinksScript, () => [])
      .on(findObstaclesScript, () => [])
      .on(checkMountPointScript, () => false)
      .on(readModeAndOwnerScript, () => ({ mode: "0644", owner: "0:0" }))
      .on(copyOriginalScript, ({ path, original }) => {
        const content = this.files.get(path);
        if (content) this.files.set(original, content);
      });
    for (const [script, fake] of this.fakeScripts) this.defaultFakes.set(script, fake);
    this.fakeScripts.clear();
  }

  run(): Promise<RunResult> {
    return Promise.reject(new Error("no program of this host is known to the test"));
  }

  /** Every call of a script, in order. */
  readonly calls: { readonly script: string; readonly params: unknown }[] = [];
  /** Every user command that was run, in order. */
  readonly userCommands: string[] = [];
  /** Returns the stdout of a user command. If this is unset, running a user command throws. */
  onUserCommand?: (command: string) => string;
  private readonly fakeScripts = new Map<unknown, (params: never, stdin: string) => unknown>();

  /** Used by {@link fallback}, so that a host which replaces it runs the real scripts instead. */
  private readonly defaultFakes = new Map(this.fakeScripts);

  /** Sets what a script returns on this host. Running any other script is an error. */
  on<Params, Result>(
    script: Script<Params, Result>,
    fake: (params: Params, stdin: string) => NoInfer<Result> | Promise<NoInfer<Result>>,
  ): this {
    this.fakeScripts.set(script, fake);
    return this;
  }

  /** The parameters of each call of that script. */
  getCalls<Params>(script: Script<Params, unknown>): Params[] {
    return this.calls.filter((call) => call.script === script.name).map(({ params }) => params as Params);
  }

  /** Runs the scripts that have no fake. */
  fallback = <Params, Result>(
    script: Script<Params, Result>,
    params: Params,
    _options: RunOptions,
  ): Result => {
    const fake = this.defaultFakes.get(script);
    if (fake) return fake(params as never, "") as Result;
    throw new Error(`${this.name} has no fake for ${script.name}: add one with host.on(…)`);
  };

  async exec<Params, Result>(
    script: Script<Params, Result>,
    params: Params,
    options: RunOptions = {},
  ): Promise<Result> {
    this.throwIfDown();
    this.calls.push({ script: script.name, params });
    // Checks the parameters against the script's declaration.
    script.render(params);
    const fake = this.fakeScripts.get(script);
    return fake
      ? (fake(params as never, String(options.stdin ?? "")) as Result)
      : this.fallback(script, params, options);
  }

  query: Host["query"] = (script, params, options) => this.exec(script, params, options);

  async userCommand(command: string): Promise<RunResult> {
    this.throwIfDown();
    this.userCommands.push(command);
    if (!this.onUserCommand)
      throw new Error(`${this.name} has no fake for "${command}": set host.onUserCommand`);
    return { code: 0, stdout: this.onUserCommand(command), stderr: "" };
  }

  async readFile(path: string): Promise<Buffer | undefined> {
    this.throwIfDown();
    return this.files.get(stripProcessRoot(path));
  }

  async writeFile(path: string, content: Buffer | string): Promise<WrittenFile> {
    this.throwIfDown();
    const bytes = Buffer.from(content);
    this.files.set(path, bytes);
    return { bytes: bytes.length, sha256: createHash("sha256").update(bytes).digest("hex") };
  }

  async append(path: string, content: string): Promise<void> {
    this.throwIfDown();
    if (this.full) throw new MigrationError("fake-failure", "no space left on device");
    this.files.set(path, Buffer.concat([this.files.get(path) ?? Buffer.alloc(0), Buffer.from(content)]));
  }

  async spawn(): Promise<HeldProcess> {
    this.throwIfDown();
    return {
      firstLine: this.holds,
      lost: this.lost.signal,
      release: async () => void this.released++,
    };
  }

  readRange: Host["readRange"] = async (path, { start, length }) =>
    (await this.readFile(path))?.subarray(start, start + length);

  readStream = () => Promise.reject(new Error("not in this test"));
  writeStream = () => Promise.reject(new Error("not in this test"));
  warmUp = () => Promise.resolve();
  withHostLock = () => this;
  close = () => Promise.resolve();

  /** The other hosts that this host can connect to, by address. */
  network?: ReadonlyMap<string, FakeHost>;
  private accept: Host["dial"] = () =>
    Promise.reject(new DialFailed(this.name, "refused", { reason: "nobody listens", fix: "" }));

  /** Tests assign `dial` to fake this host's ports. A connection to another host in `network` uses that host's fake. */
  get dial(): Host["dial"] {
    const { accept } = this;
    return (port, address) => {
      const other = address === this.address ? undefined : this.network?.get(address ?? "");
      return (other?.accept ?? accept)(port, address);
    };
  }

  set dial(accept: Host["dial"]) {
    this.accept = accept;
  }

  private throwIfDown(): void {
    if (this.down !== undefined)
      throw new HostUnreachable(this.name, { code: "ssh-unreachable", reason: this.down, fix: "Start it." });
  }
}

/** Strips the `/proc/PID/root` prefix, because no fake process runs in a container. */
export const stripProcessRoot = (path: string) => path.replace(/^\/proc\/\d+\/root/, "");

export class FakeRuntime implements RuntimeContext {
  readonly migration = "migration-1";
  readonly ending = new AbortController().signal;
  readonly hosts: Map<string, FakeHost>;

  constructor(names: readonly string[]) {
    this.hosts = new Map(names.map((name) => [name, fakeIdleHost(new FakeHost(name))]));
    for (const host of this.hosts.values()) host.network = this.hosts;
  }

  get hostNames(): string[] {
    return [...this.hosts.keys()];
  }

  host(name: string): FakeHost {
    const host = this.hosts.get(name);
    if (!host) throw new UnknownHost(name, [...this.hosts.keys()]);
    return host;
  }

  /** The arguments that steps see. Set them with {@link withArguments}. */
  private args: Arguments = NO_ARGUMENTS;

  /** @param args such as `argumentsOf(migration)`, or `{ ensemble: (side) => fakeEnsemble(side, names) }` */
  withArguments(args: Partial<Arguments>): this {
    this.args = { ...this.args, ...args };
    return this;
  }

  ensemble: Arguments["ensemble"] = (side) => this.args.ensemble(side).withHosts(this);
  installed: Arguments["installed"] = () => this.args.installed();
  treeRoots: Arguments["treeRoots"] = () => this.args.treeRoots();
  consumer: Arguments["consumer"] = (name) => this.args.consumer(name);
  consumerHosts: Arguments["consumerHosts"] = () => this.args.consumerHosts();
  verifyCommands: Arguments["verifyCommands"] = (name) => this.args.verifyCommands(name);
  command = () => Promise.reject(new Error("not in this test"));
  secret = () => undefined;
}

/** Builds a real `Ensemble` whose host names are also their addresses, with port 2181, /data and /logs. */
export function fakeEnsemble(
  side: ActiveSide,
  names: readonly string[],
  overrides: Partial<ExistingArgs> = {},
): Ensemble {
  return toEnsemble(side, {
    hosts: Object.fromEntries(names.map((name) => [name, { connection: { host: name } }])),
    clientPort: 2181,
    dataDir: "/data",
    dataLogDir: "/logs",
    start: "zkServer.sh start",
    stop: "zkServer.sh stop",
    ...overrides,
  });
}

/** Builds the handler context for a step that has not been applied yet. */
export function createTestContext(step: Step, runtime: FakeRuntime): HandlerContext<FakeRuntime> {
  const throwNotFaked = () => {
    throw new Error("not in this test");
  };
  return {
    step,
    runtime,
    run: "run-1",
    applied: false,
    result: throwNotFaked,
    has: () => false,
    log: () => undefined,
  };
}
