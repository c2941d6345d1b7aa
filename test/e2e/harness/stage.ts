/**
 * The fixture for tests that use the Pulumi CLI: a lab, and an empty stack of this checkout's program that is
 * configured for that lab. Both are created once per file, and each test continues from the state that the previous
 * test left, which avoids repeating installations and migrations. If several tests of a file fail, start with the
 * first.
 *
 * `PULUMI_ZOOKEEPER_LAB` selects the lab's number.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Versions } from "../../lab/assets";
import { queryConnectedZooKeeper, waitForWritableTables, type ClickHouseOptions } from "../../lab/clickhouse";
import { countClickHouseStarts } from "../../lab/clickhouse-log";
import { bootLab, type Lab, type LabOptions } from "../../lab/lab";
import type { HostSpec, Scenario } from "../../lab/layout";
import { getCheckoutDir, filterByRole, ZK_CLIENT_PORT } from "../../lab/layout";
import { Load, NEVER_PAUSED, type LoadOptions } from "../../lab/load/process";
import { PulumiStack } from "../../lab/pulumi";
import { adaptStackConfig, findRelease, type Release } from "../../lab/releases";
import { ZK_SECURE_PORT } from "../../lab/security";
import { runOrThrow, type Output } from "../../lab/shell";
import { buildStackConfig, type StackOptions } from "../../lab/stack-config";
import { watchReviewedPlan } from "./reviewed-plan";

const CLI = [process.execPath, join(getCheckoutDir(), "dist/cli/pulumi-zookeeper.bundle.js")];

export type StackConfig = Record<string, unknown> & { options: Record<string, unknown> };

export interface StageOptions
  extends
    Versions,
    ClickHouseOptions,
    Pick<
      LabOptions,
      | "sourceSettings"
      | "systemd"
      | "security"
      | "layout"
      | "oldHosts"
      | "rustTools"
      | "machine"
      | "hostCounts"
    > {
  /** Znodes to load into the old ensemble. @default 500 */
  readonly znodes?: number;
  /** @default "clickhouse" */
  readonly scenario?: Scenario;
  /** Whether the target servers export metrics. They start faster without the metrics server. @default false */
  readonly metrics?: boolean;
  /** Forces the migration strategy, for tests that depend on its steps. @default the provider's default */
  readonly strategy?: "snapshot";
  /** A version or commit that runs the stack until {@link Stage.upgradeToCheckout}. @default this checkout runs it */
  readonly release?: string;
}

/** Registers the hooks that boot and shut down the fixture. Call it at the top level of a test file. */
export function useStage({ metrics = false, strategy, ...options }: StageOptions = {}): Stage {
  const stage = new Stage(metrics, { ...(strategy && { strategy }) });
  // Saves CPU time in each start of Pulumi's Node processes.
  process.env.NODE_COMPILE_CACHE = join(getCheckoutDir(), ".lab/code-cache");
  beforeAll(() => stage.boot({ znodes: 500, ...options }));
  afterAll(() => stage.shutDown());
  return stage;
}

export class Stage {
  private booted: Lab | undefined;
  private running: PulumiStack | undefined;
  private load: Load | undefined;
  private startsAtLoad: number[] = [];
  private folder = "";
  private release: Release | undefined;

  constructor(
    private readonly metrics: boolean,
    private readonly moveOptions: StackConfig["options"],
  ) {}

  get lab(): Lab {
    if (!this.booted) throw new Error("the lab is not up yet");
    return this.booted;
  }

  get pulumi(): PulumiStack {
    if (!this.running) throw new Error("there is no stack yet");
    return this.running;
  }

  get old(): HostSpec[] {
    return this.lab.oldEnsemble;
  }

  get new(): HostSpec[] {
    return filterByRole(this.lab.specs, "new-zookeeper");
  }

  get clickhouse(): HostSpec[] {
    return this.lab.clickhouse;
  }

  /** Replaces the stack's configuration with the lab's, after `change` has edited it. */
  configure(
    change: (stackSettings: StackConfig) => void = () => undefined,
    options: StackOptions = {},
  ): void {
    const stackSettings = this.buildConfig(options);
    change(stackSettings);
    this.pulumi.configure(stackSettings);
  }

  buildConfig(options: StackOptions = {}): StackConfig {
    const stackSettings = structuredClone(
      buildStackConfig(this.lab.inventory, { rehearses: true, ...options }),
    );
    if (!this.metrics) Object.assign(stackSettings["target"] as object, { metrics: false });
    const config = {
      ...stackSettings,
      options: { ...this.moveOptions, ...(stackSettings["options"] as object | undefined) },
    };
    return this.release
      ? (adaptStackConfig(config, this.release, this.lab.inventory) as StackConfig)
      : config;
  }

  /** Returns the full plan of the last preview, as `pulumi-zookeeper plan --all` prints it. */
  readPlan(): Promise<string> {
    return runOrThrow([...CLI, "plan", "--all", "--reports", this.pulumi.reports]);
  }

  /** Runs `pulumi-zookeeper` for the lab's stack. */
  runCli(...args: string[]): Promise<Output> {
    return this.pulumi.runCli(args);
  }

  /**
   * Starts a write load, which is light because several tests share two cores. Declare the load's writers in the stack
   * with `configure(…, { withLoad: true })`.
   */
  async startLoad(options: LoadOptions = {}): Promise<Load> {
    this.load = await Load.start(this.folder, { inserts: 1, znodes: 8, ...options });
    return this.load;
  }

  /** Starts inserts and SELECTs on each replica. Do not declare this load in the stack, so that it is never paused. */
  async startUnpausedLoad(): Promise<Load> {
    this.load = await Load.start(this.folder, { ...NEVER_PAUSED, inserts: 2, selects: 2 });
    this.startsAtLoad = this.countClickHouseStarts();
    return this.load;
  }

  /**
   * Expects that every replica uses the given ensemble and has every acknowledged row, and that no statement has failed
   * and no server has restarted since {@link startUnpausedLoad}.
   * @param secure whether the replicas connect to the TLS port
   */
  async expectClientsUndisturbed(side: "old" | "new", { secure = false } = {}): Promise<void> {
    const load = this.load;
    if (!load) throw new Error("there is no load");
    await load.waitForWrites();
    const ensemble = this.lab.inventory[side];
    const servers = this[side].map(({ address }) =>
      secure ? `secure://${address}:${ZK_SECURE_PORT}` : `${address}:${ZK_CLIENT_PORT}`,
    );
    for (const host of this.clickhouse) expect(servers).toContain(await queryConnectedZooKeeper(host));
    const { missing } = await load.verify(this.lab.inventory, ensemble);
    const { failures, selects } = load.getStatementStats();
    expect({ missing, failures, startCounts: this.countClickHouseStarts() }).toEqual({
      missing: [],
      failures: [],
      startCounts: this.startsAtLoad,
    });
    expect(selects.sent).toBeGreaterThan(0);
  }

  /** Returns how many times each ClickHouse server has started. */
  countClickHouseStarts(): number[] {
    return this.clickhouse.map(({ name }) => countClickHouseStarts(name));
  }

  async boot({ release, ...options }: LabOptions & Pick<StageOptions, "release">): Promise<void> {
    this.release = release === undefined ? undefined : await findRelease(release);
    this.folder = mkdtempSync(join(tmpdir(), "journey-"));
    this.booted = await bootLab({ ...options, replace: true });
    const folder = join(this.folder, "pulumi");
    if (this.release) {
      this.running = await PulumiStack.createWithRelease(folder, this.buildConfig(), this.release);
      return;
    }
    this.running = await PulumiStack.create(folder, this.buildConfig());
    this.watchReviewedPlans();
  }

  /** Replaces the earlier release with this checkout. {@link configure} still writes the stack file as that release had it. */
  async upgradeToCheckout(): Promise<void> {
    await this.pulumi.upgradeToCheckout();
    this.watchReviewedPlans();
  }

  /** Expects every acknowledged write on the given ensemble and on every replica. Pauses the load while checking. */
  async expectNoWritesLost(side: "old" | "new"): Promise<void> {
    const load = this.load;
    if (!load) throw new Error("there is no load");
    await load.waitForWrites();
    await waitForWritableTables(this.clickhouse);
    await load.sendCommand("pause");
    const { rows, znodes, missing } = await load.verify(this.lab.inventory, this.lab.inventory[side]);
    expect([rows > 0 || this.clickhouse.length === 0, znodes > 0, missing]).toEqual([true, true, []]);
    await load.sendCommand("resume");
    await load.waitForWrites();
  }

  async shutDown(): Promise<void> {
    await this.load?.end();
    await this.booted?.down();
    rmSync(this.folder, { recursive: true, force: true });
  }

  private watchReviewedPlans(): void {
    this.pulumi.watchCommand = (command) => watchReviewedPlan(this.pulumi.reports, command);
  }
}
