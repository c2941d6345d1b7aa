/** Runs a sequence on the model, one command at a time, and collects the violations. */
import { isDeepStrictEqual } from "node:util";
import type { StackOperation } from "../../../../core/migration/state/allowed-operations";
import { getMachines, getMembers, hasFinalizedMark } from "../cluster";
import { listStackOperations } from "./allowed-pairs";
import { applyEdits, createConfiguration, type Configuration } from "./configuration";
import { listErrorCodes, performCommand, type CommandResult, type Interrupter } from "./driver";
import { hasFault } from "./events";
import type { Violation } from "./ledger";
import { ModelDriver } from "./model-driver";
import { isConvenience, isPromised } from "./promises";
import { CHECKS } from "./properties";
import {
  formatCommand,
  formatSequence,
  type Command,
  type Interruption,
  type Sequence,
  type Topology,
} from "./sequence";
import { findWayOut } from "./way-out";

export const STATES = [
  "new",
  "installed",
  "standby",
  "moving",
  "migrated",
  "rolled back",
  "finalized",
] as const;
export type State = (typeof STATES)[number];

export interface Failure extends Violation {
  /** Ends with the command that has shown the violation. */
  readonly sequence: Sequence;
}

/** A command that was run, which may be part of a `recover`. */
export interface Visit {
  readonly state: State;
  readonly command: Command;
  readonly operations: readonly StackOperation[];
  /** `succeeded`, `failed`, `killed`, or `refused` by the preview. */
  readonly end: string;
}

export interface SimulationOptions {
  /** Saves the time of the other properties' checks. @default all properties */
  readonly property?: Violation["property"];
  /** Receives a line for each command. */
  readonly trace?: (line: string) => void;
}

export class Simulation {
  driver: ModelDriver;
  configuration: Configuration;
  commands: readonly Command[] = [];
  visits: readonly Visit[] = [];
  failures: readonly Failure[] = [];
  private pending?: "standby" | "moving";
  private found: Violation[] = [];
  /** Whether `way-out.ts` chooses the commands, whose events are no further faults. */
  private isRecovering = false;
  /** The members with which the stack was created, which identify its migration. */
  private creation?: { readonly members: Configuration["members"]; readonly isDestroyed: boolean };

  /** Whether `destroy` has begun to uninstall the ensemble that has the data, as a stack without a source asks it to. */
  private isUninstalled = false;

  constructor(
    readonly topology: Topology,
    private readonly options: SimulationOptions = {},
  ) {
    this.driver = ModelDriver.create(topology);
    this.configuration = createConfiguration(Number(topology.target), topology.consumer === "true");
  }

  copy(): Simulation {
    return Object.assign(new Simulation(this.topology), this, { driver: this.driver.copy() });
  }

  /** The sequence also ends when no data is left to migrate. */
  get hasEnded(): boolean {
    const { violation, hasAcceptedEmptyTree, hasLostMajority, hasUsedTarget, hasTwoHistories } =
      this.driver.ledger;
    return (
      violation !== undefined ||
      this.isUninstalled ||
      hasAcceptedEmptyTree ||
      hasTwoHistories ||
      (hasLostMajority && !hasUsedTarget)
    );
  }

  get state(): State {
    const { cluster, ledger } = this.driver;
    const target = getMembers(cluster, "target");
    if (target.some(hasFinalizedMark)) return "finalized";
    if (this.pending) return this.pending;
    if (ledger.side === "target") return "migrated";
    if (target.every(({ disk }) => disk.listByAge(/zoo\.cfg$/).length === 0)) return "new";
    return ledger.hasUsedTarget ? "rolled back" : "installed";
  }

  /** @param chooseEvent may interrupt the command once, which is then recorded in {@link commands} */
  async run(command: Command, chooseEvent = toInterrupter(command)): Promise<void> {
    const { ledger } = this.driver;
    ledger.hasTwoHistories ||= this.installsSecondTarget(command);
    if (this.hasEnded) return;
    let interruption: Interruption | undefined;
    const interrupt: Interrupter = (point) => {
      const event = interruption ? undefined : chooseEvent?.(point);
      if (event) interruption = { point, event };
      return event;
    };
    this.found = [];
    try {
      if (command.name === "recover") {
        // The operator's commands must be safe even where they need not succeed.
        this.isRecovering = true;
        const stuck = await findWayOut(this, command.args[0]).finally(() => (this.isRecovering = false));
        if (this.isPromised("a way out", this.commands)) this.report(stuck);
      } else await this.perform(command, chooseEvent && interrupt, () => interruption);
    } catch (error) {
      const { message, stack } = error as Error;
      ledger.violation ??= {
        property: "no crash",
        summary: message.split("\n")[0]!.replace(/\d+/g, "N"),
        details: stack,
      };
    }
    this.report(ledger.violation);
    this.commands = [...this.commands, { ...command, interruption }];
    const sequence = { topology: this.topology, commands: this.commands };
    this.failures = [...this.failures, ...this.found.map((violation) => ({ ...violation, sequence }))];
  }

  /** Runs a command and checks the properties, without making the command a part of the sequence. */
  async perform(
    planned: Command,
    interrupt?: Interrupter,
    getInterruption?: () => Interruption | undefined,
  ): Promise<CommandResult> {
    const { driver, configuration, state, options } = this;
    const sideBefore = driver.ledger.side;
    const operations = listStackOperations(planned, configuration);
    const hadHostFault =
      getMachines(driver.cluster).some(hasFault) ||
      driver.ledger.hasLostMajority ||
      driver.cluster.servers.some(({ isEnabledByHand }) => isEnabledByHand);
    const hadFault = getMachines(driver.cluster).some(hasFault) || !driver.ledger.isWritable;
    const hadClient = driver.cluster.consumer.process?.connection !== undefined;
    const wasInstalled =
      state !== "new" &&
      state !== "moving" &&
      !driver.isShared &&
      driver.stack.resources.some(({ name, outs }) => name === "ensemble" && !outs["neverRan"]);
    const mayUninstall =
      planned.name === "destroy" &&
      state === "finalized" &&
      driver.stack.resources.some(({ outs }) => outs["isIndependent"]);
    const result = await performCommand(driver, planned, { configuration, interrupt });
    const command = { ...planned, interruption: getInterruption?.() };
    const { preview, outcome, second } = result;
    this.configuration = result.configuration;
    this.trackCreation(command, result);
    this.isUninstalled ||= mayUninstall && !driver.ledger.isWritable;
    if (command.interruption?.event.name === "wipe") driver.ledger.excuseEmptyDestination();
    const wantedSide = command.name === "destroy" ? "source" : this.configuration.active;
    if (command.name === "standby") {
      if (driver.cluster.servers.some(({ portRule }) => portRule)) this.pending ??= "standby";
    } else if (command.name === "discard-standby") {
      if (outcome?.end === "succeeded" && this.pending === "standby") this.pending = undefined;
    } else if (
      outcome &&
      command.name !== "recover-writes" &&
      (wantedSide !== sideBefore || this.pending === "moving" || command.name === "destroy")
    )
      this.pending = outcome.end === "succeeded" ? undefined : "moving";

    const end = (outcome ?? second)?.end ?? (preview?.end === "failed" ? "refused" : "succeeded");
    this.visits = [...this.visits, { state, command, operations, end }];
    const error = (outcome ?? second ?? preview)?.error ?? "";
    if (error) driver.log?.(error);
    options.trace?.([`${state}: ${formatCommand(command)} → ${end}`, ...listErrorCodes(error)].join(" "));
    for (const [property, check] of this.hasEnded ? [] : CHECKS) {
      if (property !== (options.property ?? property)) continue;
      if (!this.isPromised(property, this.isRecovering ? this.commands : [...this.commands, command]))
        continue;
      const finding = await check({
        ...result,
        driver,
        command,
        hadFault,
        hadHostFault,
        hadClient,
        wasInstalled,
      });
      this.report(finding && { property, ...finding });
    }
    return result;
  }

  /** While a second stack may have the data, the first only has to refuse safely. */
  private isPromised(property: Violation["property"], commands: readonly Command[]): boolean {
    return this.driver.isShared ? !isConvenience(property) : isPromised(property, commands);
  }

  /** A stack that is destroyed and created with other members is a new migration, which knows nothing of the source's data. */
  private trackCreation({ name }: Command, { outcome, configuration: { members } }: CommandResult): void {
    const {
      creation,
      driver: { ledger },
    } = this;
    if (creation && name === "destroy" && outcome?.end === "succeeded")
      this.creation = { ...creation, isDestroyed: true };
    if (name !== "up" || !outcome || creation?.isDestroyed === false) return;
    if (!isDeepStrictEqual(members, creation?.members)) ledger.hasUsedTarget = ledger.side === "target";
    this.creation = { members, isDestroyed: false };
  }

  /** A stack without state that names none of the running target's hosts is another migration. */
  private installsSecondTarget({ name, args }: Command): boolean {
    if (name !== "up" || this.driver.stack.resources.length > 0) return false;
    const { members } = applyEdits(this.configuration, args);
    const installed = getMembers(this.driver.cluster, "target").filter(({ launch }) => launch);
    return installed.length > 0 && !installed.some((server) => server.name in members);
  }

  private report(violation: Violation | undefined): void {
    const known = [...this.failures, ...this.found].map(formatViolation);
    if (violation && !known.includes(formatViolation(violation))) this.found.push(violation);
  }
}

export function formatViolation({ property, summary }: Violation): string {
  return `${property}: ${summary}`;
}

/** Returns a function that runs sequences. It runs the commands with which several of them begin only once. */
export function createSimulator(options?: SimulationOptions): (sequence: Sequence) => Promise<Simulation> {
  const results = new Map<string, Simulation>();
  return async function simulate({ topology, commands }): Promise<Simulation> {
    const last = commands.at(-1);
    if (!last) return new Simulation(topology, options);
    const key = formatSequence({ topology, commands });
    if (!results.has(key)) {
      const simulation = await simulate({ topology, commands: commands.slice(0, -1) });
      await simulation.run(last);
      results.set(key, simulation);
    }
    return results.get(key)!.copy();
  };
}

export function toInterrupter({ interruption }: Command): Interrupter | undefined {
  return interruption && ((point) => (point === interruption.point ? interruption.event : undefined));
}
