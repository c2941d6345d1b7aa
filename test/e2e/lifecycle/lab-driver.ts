/** Runs the explorer's commands on real servers, through the Pulumi CLI and `pulumi-zookeeper`. */
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationStatus } from "../../../core/operations/migration/status/result";
import { PulumiStack } from "../../lab/pulumi";
import { StandbyProcess } from "../../lab/standby";
import { pollUntil } from "../../lab/wait";
import { CONSUMER } from "../../unit/model/clients";
import { listTokens, type Configuration } from "../../unit/model/explorer/configuration";
import type { Driver, Interrupter, Outcome, UpRequest } from "../../unit/model/explorer/driver";
import type { Event, Topology } from "../../unit/model/explorer/sequence";
import { buildHostsArg, getReleaseArgs } from "../harness/members";
import type { Stage, StackConfig } from "../harness/stage";
import { LabClients } from "./clients";
import { LabFaults } from "./events";

const STANDBY_TIMEOUT_MS = 600_000;
const CRASH_POINT_POLL_MS = 5;

/** A command that has been started. */
interface Running {
  readonly result: Promise<{ readonly hasSucceeded: boolean; readonly output: string }>;
  kill(): unknown;
}

export class LabDriver implements Driver {
  readonly clients: LabClients;
  private readonly faults: LabFaults;
  private standby?: StandbyProcess;
  /** The stack's configuration at the last `up`. */
  private applied: StackConfig;

  constructor(
    private readonly stage: Stage,
    private readonly topology: Topology,
  ) {
    this.clients = new LabClients(stage.lab);
    this.faults = new LabFaults(stage.lab);
    this.applied = stage.buildConfig();
  }

  async preview(request: UpRequest): Promise<Outcome> {
    const { hasConsumer, members } = request.configuration;
    if (hasConsumer) await this.clients.deployConsumer(Object.keys(members));
    this.stage.pulumi.configure(await this.buildConfig(request.configuration));
    const outcome = await this.runPulumi(["preview", ...listOptions(request)]);
    this.stage.pulumi.configure(this.applied);
    return outcome;
  }

  async up(request: UpRequest, interrupt?: Interrupter): Promise<Outcome> {
    this.clients.hasConsent = listTokens(request.configuration).length > 0;
    this.applied = await this.buildConfig(request.configuration);
    this.stage.pulumi.configure(this.applied);
    return this.runPulumi(["up", "--yes", "--skip-preview", ...listOptions(request)], interrupt);
  }

  async destroy(interrupt?: Interrupter): Promise<Outcome> {
    await this.stopStandby();
    return this.runPulumi(["destroy", "--yes", "--skip-preview"], interrupt);
  }

  async startStandby(interrupt?: Interrupter): Promise<Outcome> {
    await this.stopStandby();
    return this.runInterruptibly(interrupt, (env) => {
      const standby = (this.standby = new StandbyProcess(this.stage.pulumi, [], env));
      const isSettled = () => standby.hasEnded || / ready: | paused: |will try again$/m.test(standby.output);
      const settled = pollUntil(
        "the standby is ready",
        async () => (isSettled() ? undefined : standby.output),
        STANDBY_TIMEOUT_MS,
      );
      return {
        result: settled.then(() => ({
          hasSucceeded: standby.output.includes(" ready: "),
          output: standby.output,
        })),
        kill: () => standby.kill(),
      };
    });
  }

  async discardStandby(interrupt?: Interrupter): Promise<Outcome> {
    await this.stopStandby();
    return this.runInterruptibly(interrupt, (env) => {
      const run = new StandbyProcess(this.stage.pulumi, ["--discard"], env);
      return {
        result: run.done.then((code) => ({ hasSucceeded: code === 0, output: run.output })),
        kill: () => run.kill(),
      };
    });
  }

  async recoverWrites(): Promise<Outcome> {
    const { code, stdout, stderr } = await this.stage.runCli("recover");
    return { end: code === 0 ? "succeeded" : "failed", error: stderr, changed: [], output: { all: stdout } };
  }

  async stopStandby(): Promise<void> {
    await this.standby?.kill();
  }

  async status() {
    const { stdout } = await this.stage.runCli("status", "--json");
    const { level, findings } = JSON.parse(stdout) as MigrationStatus;
    return { level, text: findings.map(({ text }) => text).join("\n") };
  }

  async readActiveSide(): Promise<ActiveSide | undefined> {
    return (await this.stage.pulumi.outputs())["activeSide"] as ActiveSide | undefined;
  }

  async loseState(): Promise<void> {
    await PulumiStack.create(this.stage.pulumi.folder, this.applied);
  }

  runSecondStack(): never {
    throw new Error("the lab has no hosts for a second stack");
  }

  inject(event: Event): Promise<void> {
    return this.faults.inject(event);
  }

  private async runPulumi(args: readonly string[], interrupt?: Interrupter): Promise<Outcome> {
    const { pulumi } = this.stage;
    const outcome = await this.runInterruptibly(interrupt, (env) => {
      const run = pulumi.start(args, { env });
      return {
        result: run.done.then(({ code, output }) => ({ hasSucceeded: code === 0, output })),
        // The model has no recovery process.
        kill: () => run.loseMachine(),
      };
    });
    if (outcome.end === "killed") await pulumi.run(["cancel", "--yes"]);
    return outcome;
  }

  /** Answers `crash-points.cjs` until the command is interrupted or ends. */
  private async runInterruptibly(
    interrupt: Interrupter | undefined,
    start: (env: Record<string, string>) => Running,
  ): Promise<Outcome> {
    const directory = mkdtempSync(join(this.stage.pulumi.folder, "crash-point-"));
    const file = join(directory, "entries.json");
    const running = start({
      NODE_OPTIONS: interrupt ? `--require "${join(__dirname, "crash-points.cjs")}"` : "",
      CRASH_POINT_FILE: file,
    });
    const event = interrupt && (await waitForInterruption(file, interrupt, running));
    if (event) await (event.name === "kill" ? running.kill() : this.inject(event));
    rmSync(directory, { recursive: true });
    const { hasSucceeded, output } = await running.result;
    const end = event?.name === "kill" ? "killed" : hasSucceeded ? "succeeded" : "failed";
    return { end, error: end === "failed" ? output : "", changed: [], output: { all: output } };
  }

  private async buildConfig(configuration: Configuration): Promise<StackConfig> {
    const { active, finalized, members, hasSource, hasConsumer, heap, version, ...rest } = configuration;
    const { previous: _previous, isApplied: _isApplied, targetLoss, takeOverFrom, ...edited } = rest;
    const { strategy = this.topology.strategy, forwarding = this.topology.forwarding, ...options } = edited;
    const { lab } = this.stage;
    const { ssh, source, target } = this.stage.buildConfig() as Record<string, Record<string, object>>;
    const hosts = Object.entries(buildHostsArg(lab, Object.keys(members).sort()));
    const { name: consumerName, ...consumer } = { ...CONSUMER, hosts: buildHostsArg(lab, ["app1"]) };
    return {
      // The default would wait for minutes whenever a host is off.
      ssh: { ...ssh, dialErrorLimit: 1 },
      active,
      finalized,
      source: hasSource ? source : undefined,
      target: {
        ...target,
        ...(targetLoss && { acceptLoss: targetLoss }),
        ...(takeOverFrom && { takeOverFrom }),
        ...(version && (await getReleaseArgs(version))),
        hosts: Object.fromEntries(hosts.map(([machine, host]) => [members[machine], host])),
        jvm: { ...target!["jvm"], maxHeap: heap ?? "1g" },
      },
      consumers: hasConsumer ? { [consumerName]: consumer } : {},
      options: { strategy, ...options, forwardClientPort: forwarding === "false" ? false : undefined },
    };
  }
}

/** Leaves the command blocked at the point of the event. Returns undefined if the command ends first. */
async function waitForInterruption(
  file: string,
  interrupt: Interrupter,
  { result }: Running,
): Promise<Event | undefined> {
  const visits = new Map<string, number>();
  while (!(await Promise.race([result, sleep(CRASH_POINT_POLL_MS)]))) {
    if (!existsSync(file)) continue;
    for (const entry of JSON.parse(readFileSync(file, "utf8")) as string[]) {
      visits.set(entry, (visits.get(entry) ?? 0) + 1);
      const event = interrupt(`${entry}#${visits.get(entry)}`);
      if (event) return event;
    }
    rmSync(file);
  }
  return undefined;
}

function listOptions({ refresh, replace }: UpRequest): string[] {
  return [...(refresh ? ["--refresh"] : []), ...(replace ? ["--replace", `**::*-${replace}`] : [])];
}
