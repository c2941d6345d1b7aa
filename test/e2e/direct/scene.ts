/**
 * A lab, and a migration that runs without Pulumi. It calls the same functions as the resources do, in this process.
 * That takes seconds, while a run of the Pulumi CLI takes half a minute. So every trap can have its own test.
 */
import type { EnsembleArgs } from "../../../core/zookeeper/config/args";
import { ensembleSchema } from "../../../core/zookeeper/config/args";
import { enableByHand } from "../../../core/zookeeper/server/disable";
import { serviceCommand } from "../../../core/zookeeper/server/ensemble-of";
import { formatProblem } from "../../../core/engine/errors";
import { completeMigration, type MigrationArgs } from "../../../core/migration/state/args";
import { readArguments } from "../../../core/arguments/read";
import { migrationSchema } from "../../../core/migration/state/schema";
import { ensureEnsemble } from "../../../core/migration/operations/install";
import { moveData, repointOrRollBack, rollBack } from "../../../core/migration/operations/move";
import type { ActiveSide } from "../../../core/engine/operation";
import type { StepEvent } from "../../../core/engine/progress";
import type { Lab, LabOptions } from "../../lab/lab";
import { bootLab } from "../../lab/lab";
import { withRole, ZK_DATA_DIR, ZK_DATA_LOG_DIR, type HostSpec, type Scenario } from "../../lab/layout";
import { modeOf, untilQuorum } from "../../lab/old-zookeeper";
import { labArguments, type Arguments, type Ensemble } from "../../lab/arguments";
import { completeEnsemble } from "../../../core/zookeeper/discovery/complete";

/** How a run ended, and every line that it said. */
export interface Told {
  readonly said: string;
  /** Message of the error that ended it; empty when it went well. */
  readonly failed: string;
}

export type OnStep = (event: StepEvent) => void;

/** `undefined` leaves it to the product's default, which is live where that is possible. */
export type SceneStrategy = "snapshot" | undefined;

interface SceneOptions extends LabOptions {
  /** For a file that is about the steps of that strategy. */
  readonly strategy?: SceneStrategy;
  /** Whether the new servers export metrics. Without the web server for that, they start faster. */
  readonly metrics?: boolean;
}

/** The script that starts and stops an old server of the default version. */
export const OLD_SERVER = "/opt/zookeeper-3.4.14/bin/zkServer.sh";

const INSTALLED = "direct-installed";

export class Scene {
  protected constructor(
    readonly lab: Lab,
    private readonly metrics = false,
    readonly strategy?: SceneStrategy,
  ) {}

  /** Boots a lab with some znodes and installs the target, so that each test begins with the move itself. */
  static async open(scenario: Scenario, options: Omit<SceneOptions, "scenario"> = {}): Promise<Scene> {
    const scene = await Scene.bare({ scenario, metrics: false, ...options });
    // If only a part of the tree moves, the target serves already.
    const serves = scenario.startsWith("pegasus");
    await scene.install(scene.target((target) => (target["startsWithData"] = !serves)));
    if (serves) await scene.startTargetAtBoot();
    return scene;
  }

  /** A freshly booted lab, with nothing installed on the new hosts. */
  static async bare({ metrics = true, strategy, ...options }: SceneOptions = {}): Promise<Scene> {
    return new Scene(await bootLab({ znodes: 300, replace: true, ...options }), metrics, strategy);
  }

  /**
   * Every host as it was at the first call: the old ensemble serves, the new one is installed and stopped. Only tests
   * that call it need a copy of the disks, so the first call makes it.
   */
  reset(): Promise<void> {
    return this.lab.reset(INSTALLED);
  }

  close(): Promise<void> {
    return this.lab.down();
  }

  /** The lab's arguments, without consumers unless the change adds them. */
  arguments(change: (args: Arguments) => void = () => undefined): Arguments {
    const args = labArguments(this.lab.inventory);
    if (!this.metrics) args.target["metrics"] = false;
    if (this.strategy) args["strategy"] = this.strategy;
    const consumers = args.consumers;
    args.consumers = {};
    args["lab consumers"] = consumers;
    change(args);
    delete args["lab consumers"];
    return args;
  }

  /** @throws Error with the problems, if the arguments are refused */
  args(change?: (args: Arguments) => void): MigrationArgs {
    const read = readArguments(migrationSchema, this.arguments(change));
    if ("args" in read) return completeMigration(read.args);
    throw new Error(read.problems.map(formatProblem).join("\n"));
  }

  target(change?: (args: Ensemble) => void): EnsembleArgs {
    const read = readArguments(ensembleSchema, this.arguments((args) => change?.(args.target)).target);
    if ("args" in read) return completeEnsemble(read.args);
    throw new Error(read.problems.map(formatProblem).join("\n"));
  }

  async install(args: EnsembleArgs): Promise<void> {
    await ensureEnsemble(args, { say: () => undefined });
  }

  forward(args = this.args(), onStep?: OnStep): Promise<Told> {
    return this.move(args, "target", onStep);
  }

  back(args = this.args(), onStep?: OnStep): Promise<Told> {
    return this.move(args, "source", onStep);
  }

  /** What `pulumi up` does with the migration and its consumers: the move, and every repointing. */
  up(args: MigrationArgs, onStep?: OnStep): Promise<Told> {
    const { active } = args;
    return tell(async (say) => {
      await moveData(args, active, { say, step: onStep });
      for (const consumer of args.consumers)
        await repointOrRollBack(
          { consumer, migration: args, verify: args.verify[consumer.name] ?? [] },
          { say, step: onStep },
        );
    });
  }

  /** What `pulumi destroy` does with them. */
  destroy(args: MigrationArgs, onStep?: OnStep): Promise<Told> {
    return tell((say) => rollBack(args, { say, step: onStep }));
  }

  /** Name of the old ensemble's leader. */
  async oldLeader(): Promise<string> {
    return leaderOf(this.lab.oldEnsemble);
  }

  async newLeader(): Promise<string> {
    return leaderOf(this.newEnsemble);
  }

  get newEnsemble(): HostSpec[] {
    return this.lab.specs.filter((spec) => spec.role === "new-zookeeper");
  }

  /** Runs a script on a host as root, and returns what it printed. @throws Error if it fails */
  async on(host: string, script: string, ...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.lab.host(host).exec(["sh", "-c", script, "sh", ...args]);
    if (code !== 0) throw new Error(`${host}: ${script}: exit code ${code}: ${stderr}`);
    return stdout.trim();
  }

  /** Restarts the old servers with more flags of the JVM, and more lines in zoo.cfg. */
  async restartOld({
    flags = "",
    settings = [],
  }: {
    flags?: string;
    settings?: readonly string[];
  }): Promise<void> {
    const restart = `cd "$1"; echo "JVMFLAGS=\\"\\$JVMFLAGS $2\\"" >>conf/java.env; echo "$3" >>conf/zoo.cfg; "$1/bin/zkServer.sh" restart`;
    const { oldEnsemble, inventory } = this.lab;
    await Promise.all(
      oldEnsemble.map(({ name }) =>
        this.on(name, restart, inventory.source.home, flags, settings.join("\n")),
      ),
    );
    await untilQuorum(oldEnsemble);
  }

  /** Starts a server that a move has left stopped, as somebody might do by hand. */
  startAllTheSame(name: string, start: string): Promise<string> {
    const alone = withRole(this.lab.specs, this.lab.host(name).spec.role).length === 1;
    const folders = { dataDir: ZK_DATA_DIR, dataLogDir: ZK_DATA_LOG_DIR, alone };
    return this.on(name, `${enableByHand(folders)} && ${start}`);
  }

  private async startTargetAtBoot(): Promise<void> {
    const script = `#!/bin/sh\nexec ${serviceCommand(this.target(), "start")}\n`;
    const put = 'cd /etc/lab/boot.d; printf %s "$1" >zookeeper; chmod +x zookeeper';
    await Promise.all(this.newEnsemble.map(({ name }) => this.on(name, put, script)));
  }

  protected move(args: MigrationArgs, to: ActiveSide, onStep?: OnStep): Promise<Told> {
    return tell((say) => moveData(args, to, { say, step: onStep }));
  }
}

/** Runs `act`, and returns what it said and how it failed. */
export async function tell(act: (say: (line: string) => void) => Promise<unknown>): Promise<Told> {
  const lines: string[] = [];
  const say = (line: string) => void lines.push(line);
  try {
    await act(say);
    return { said: lines.join("\n"), failed: "" };
  } catch (error) {
    return { said: lines.join("\n"), failed: (error as Error).message };
  }
}

async function leaderOf(servers: readonly HostSpec[]): Promise<string> {
  const modes = await Promise.all(servers.map(async (spec) => ({ spec, mode: await modeOf(spec) })));
  const leader = modes.find(({ mode }) => mode === "leader");
  if (!leader) throw new Error(`no leader: ${modes.map(({ mode }) => mode).join(", ")}`);
  return leader.spec.name;
}
