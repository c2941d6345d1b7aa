/**
 * Every journey begins with a lab, and with an empty Pulumi stack of this checkout's program that is configured for the
 * lab. Both are made once for a file, and each test goes on where the one before has ended. So an installation or a
 * move is not repeated only to get to the next test. If several tests of a file fail, look at the first.
 *
 * The number of the lab is `PULUMI_ZOOKEEPER_LAB`.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Versions } from "../../lab/assets";
import { serverInUse, untilWritable, type ClickHouseOptions } from "../../lab/clickhouse";
import { startsOf } from "../../lab/clickhouse-log";
import { bootLab, type Lab, type LabOptions } from "../../lab/lab";
import type { HostSpec, Scenario } from "../../lab/layout";
import { checkout, withRole, ZK_CLIENT_PORT } from "../../lab/layout";
import { Load, NEVER_PAUSED } from "../../lab/load/process";
import { PulumiStack } from "../../lab/pulumi";
import { ZK_SECURE_PORT } from "../../lab/security";
import { capture, must, type Output } from "../../lab/shell";
import { STACK_NAME, stackConfig, type StackOptions } from "../../lab/stack-config";

const CLI = [process.execPath, join(checkout(), "dist/cli/pulumi-zookeeper.js")];

export type StackConfig = Record<string, unknown> & { options: Record<string, unknown> };

export interface StageOptions extends Versions, ClickHouseOptions, Pick<LabOptions, "systemd" | "security"> {
  /** Znodes to load into the old ensemble. @default 500 */
  readonly znodes?: number;
  /** @default "clickhouse" */
  readonly scenario?: Scenario;
  /** Whether the new servers export metrics. Without the web server for that, they start faster. @default false */
  readonly metrics?: boolean;
  /** For a file that is about the steps of that strategy. @default the product's default */
  readonly strategy?: "snapshot";
}

/** Call this at the top of a test file. The stage is ready in each test. */
export function useStage({ metrics = false, strategy, ...options }: StageOptions = {}): Stage {
  const stage = new Stage(metrics, strategy);
  process.env.NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ""} --require "${require.resolve("./code-cache.cjs")}"`;
  beforeAll(() => stage.boot({ znodes: 500, ...options }));
  afterAll(() => stage.down());
  return stage;
}

export class Stage {
  private booted: Lab | undefined;
  private running: PulumiStack | undefined;
  private load: Load | undefined;
  private startsAtLoad: number[] = [];
  private folder = "";

  constructor(
    private readonly metrics: boolean,
    private readonly strategy: StageOptions["strategy"],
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
    return withRole(this.lab.specs, "new-zookeeper");
  }

  get clickhouse(): HostSpec[] {
    return this.lab.clickhouse;
  }

  /** Replaces the stack's configuration with the lab's, after `change` has edited it. */
  configure(change: (config: StackConfig) => void = () => undefined, options: StackOptions = {}): void {
    const config = this.config(options);
    change(config);
    this.pulumi.configure(config);
  }

  config(options: StackOptions = {}): StackConfig {
    const config = structuredClone(stackConfig(this.lab.inventory, options));
    if (!this.metrics) Object.assign(config["target"] as object, { metrics: false });
    const { strategy } = this;
    return {
      ...config,
      options: { ...(strategy && { strategy }), ...(config["options"] as object | undefined) },
    };
  }

  /** The whole plan of the last preview, as a reviewer reads it in a terminal. */
  plan(): Promise<string> {
    return must([...CLI, "plan", "--reports", this.pulumi.reports]);
  }

  /** Runs `pulumi-zookeeper` for the lab's stack. */
  cli(...args: string[]): Promise<Output> {
    const env = Object.entries(this.pulumi.env).map(([name, value]) => `${name}=${value}`);
    return capture(["env", "-C", checkout(), ...env, ...CLI, ...args, "--stack", STACK_NAME]);
  }

  /**
   * Starts a light load, because a machine with two cores runs several journeys at a time. The test's configuration
   * should name it: `configure(…, { withLoad: true })`.
   */
  async startLoad(): Promise<Load> {
    this.load = await Load.start(this.folder, { inserts: 1, znodes: 8 });
    return this.load;
  }

  /** Starts inserts and SELECTs on each replica. The test's configuration should not name them, so nothing pauses them. */
  async startUnpausedLoad(): Promise<Load> {
    this.load = await Load.start(this.folder, { ...NEVER_PAUSED, inserts: 2, selects: 2 });
    this.startsAtLoad = this.starts();
    return this.load;
  }

  /**
   * Expects that every replica uses that side and has every acknowledged row. Since {@link startUnpausedLoad}, no statement
   * may have failed, and no server may have been restarted.
   * @param secure whether the replicas dial the TLS port
   */
  async expectUnnoticed(side: "old" | "new", { secure = false } = {}): Promise<void> {
    const load = this.load;
    if (!load) throw new Error("there is no load");
    await load.untilWriting();
    const ensemble = this.lab.inventory[side];
    const servers = this[side].map(({ address }) =>
      secure ? `secure://${address}:${ZK_SECURE_PORT}` : `${address}:${ZK_CLIENT_PORT}`,
    );
    for (const host of this.clickhouse) expect(servers).toContain(await serverInUse(host));
    const { missing } = await load.verify(this.lab.inventory, ensemble);
    const { failures, selects } = load.statements();
    expect({ missing, failures, starts: this.starts() }).toEqual({
      missing: [],
      failures: [],
      starts: this.startsAtLoad,
    });
    expect(selects.sent).toBeGreaterThan(0);
  }

  /** How often each ClickHouse server has started. */
  starts(): number[] {
    return this.clickhouse.map(({ name }) => startsOf(name));
  }

  async boot(options: LabOptions): Promise<void> {
    this.folder = mkdtempSync(join(tmpdir(), "journey-"));
    this.booted = await bootLab({ ...options, replace: true });
    this.running = await PulumiStack.create(join(this.folder, "pulumi"), this.config());
  }

  /** Expects all acknowledged writes of the load on that side and on every replica. Pauses the load meanwhile. */
  async expectComplete(side: "old" | "new"): Promise<void> {
    const load = this.load;
    if (!load) throw new Error("there is no load");
    await load.untilWriting();
    await untilWritable(this.clickhouse);
    await load.give("pause");
    const { rows, znodes, missing } = await load.verify(this.lab.inventory, this.lab.inventory[side]);
    expect([rows > 0, znodes > 0, missing]).toEqual([true, true, []]);
    await load.give("resume");
    await load.untilWriting();
  }

  async down(): Promise<void> {
    await this.load?.end();
    await this.booted?.down();
    rmSync(this.folder, { recursive: true, force: true });
  }
}
