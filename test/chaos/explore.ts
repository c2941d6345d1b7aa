/**
 * The crash explorer migrates and rolls back repeatedly. Each time, it kills the run with SIGKILL at a different crash
 * point, runs the next command (the same command or its opposite), and checks that nothing is lost.
 *
 * With an outage, the run is not killed. It loses some hosts at the crash point, and gets them back once it has ended.
 *
 * It learns the crash points from runs that are not killed. Each point begins in the state where the previous one
 * ended, so a point costs one move. After each point we check the whole state that the next point builds on.
 */
import { appendFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { commandFor } from "../../core/engine/advice";
import { STATE_FOLDER } from "../../core/journal/folder";
import { newCrashes } from "../lab/clickhouse-log";
import { keepEvidence } from "../lab/evidence";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR, type HostSpec } from "../lab/layout";
import { Load } from "../lab/load/process";
import { bundleMover, carryOut, type Command, type Ended } from "./command";
import { found, type Observation } from "./finding";
import { Invariants } from "./invariants";
import { lastEntry } from "./last-entry";
import { cutOff, reconnect, selectHosts, type Outage } from "./outage";
import { INTERRUPTED_CREATE } from "./resources";
import type { Side, Subject } from "./subject";
import { Watch } from "./watch";

/** The stack between two commands: it is empty, its consumers are on the target, or they are back on the source. */
export type State = "nothing" | "target" | "source";

export interface Direction {
  readonly name: string;
  readonly from: State;
  readonly to: State;
  readonly command: Command;
  /** The command that undoes this direction. */
  readonly back: Command;
}

export const DIRECTIONS: readonly Direction[] = [
  { name: "up", from: "nothing", to: "target", command: "target", back: "destroy" },
  { name: "active back", from: "target", to: "source", command: "source", back: "target" },
  { name: "active forward", from: "source", to: "target", command: "target", back: "source" },
  { name: "destroy", from: "target", to: "nothing", command: "destroy", back: "target" },
];

export interface Point {
  readonly direction: Direction;
  /** Number of the crash point. */
  readonly at: number;
  readonly recovery: "again" | "back";
  /** The hosts that become unreachable at this point. @default the run is killed instead */
  readonly outage?: Outage;
}

/** Plain data, because a lane sends it to the main process. */
export interface Outcome {
  /** Name of the direction. */
  readonly direction: string;
  readonly at: number;
  readonly recovery: Point["recovery"];
  readonly outage?: Outage;
  /** The last line of the journal when the run was killed, and whether that was before or after a write to it. */
  readonly where: string;
  readonly findings: readonly Observation[];
  readonly seconds: number;
}

type FaultReport = Pick<Outcome, "where"> & { readonly findings: Observation[] };

/** The same command until it completes, or alternating with the command that undoes it. */
export const MANNERS = ["repeated", "alternating"] as const;
export type Manner = (typeof MANNERS)[number];

export interface Relay {
  /** Name of the direction. */
  readonly direction: string;
  readonly mode: Manner;
  readonly kills: number;
  readonly findings: readonly Observation[];
  readonly seconds: number;
}

const INSTALLED = "chaos-begin";
/** The load keeps writing, and every move copies all of it. So the lab is restored after this time. */
const LAB_LIFE_MS = 8 * 60_000;
/** Alternating commands make hardly any progress. After this many kills, the last command may run to its end. */
const KILLS_TO_AND_FRO = 12;

export class Explorer {
  private state: State = "nothing";
  /** Findings from earlier labs. */
  private readonly earlier: Observation[] = [];
  /** When the lab was last in its initial state. */
  private freshAt = Date.now();

  private constructor(
    private readonly subject: Subject,
    private readonly folder: string,
    private load: Load,
    private invariants: Invariants,
    private readonly watch: Watch,
  ) {}

  static async begin(subject: Subject, folder: string): Promise<Explorer> {
    writeFileSync(join(folder, "arguments.json"), JSON.stringify(subject.args));
    rmSync(join(folder, "state.json"), { force: true });
    await bundleMover();
    await subject.lab.save(INSTALLED);
    const load = await Load.start(folder, subject.load);
    return new Explorer(subject, folder, load, new Invariants(subject, load), new Watch(subject));
  }

  /** Runs every direction once without a kill, to learn the texts of the files and the number of crash points. */
  async learn(directions = DIRECTIONS): Promise<Map<string, number>> {
    const counts = new Map<string, number>();
    for (const direction of directions) {
      const { name } = direction;
      const ended = await this.carryOut(direction.command, 0);
      if (ended.how !== "succeeded")
        throw new FoundUnkilled(direction, [stuck(`${direction.command} ${ended.how}`, ended)]);
      counts.set(name, ended.crashPoints);
      this.state = direction.to;
      const findings = await this.checkNow();
      findings.push(...this.watch.take());
      if (findings.length > 0) throw new FoundUnkilled(direction, findings);
    }
    const unmeant = this.unmeantTexts();
    if (unmeant.length > 0) throw new Error(unmeant.join("\n"));
    this.watch.learned();
    return counts;
  }

  unmeantTexts(): string[] {
    return this.watch.unmeantTexts();
  }

  /**
   * Runs a kill series: kills one direction repeatedly, each time a few crash points later, until a command completes.
   */
  async relay(direction: Direction, mode: Manner, gaps: Iterator<number>): Promise<Relay> {
    const began = Date.now();
    await this.beginFrom(direction.from);
    let command = direction.command;
    let kills = 0;
    for (;;) {
      const lastWord = mode === "alternating" && kills >= KILLS_TO_AND_FRO;
      const ended = await this.carryOutAsTold(command, lastWord ? 0 : (gaps.next().value as number));
      if (ended.how !== "killed") {
        this.state = command === direction.command ? direction.to : direction.from;
        const findings = await this.judge(
          ended.how === "succeeded" ? [] : [stuck(`${command} ${ended.how}`, ended)],
        );
        return { direction: direction.name, mode, kills, findings, seconds: (Date.now() - began) / 1000 };
      }
      kills++;
      if (mode === "alternating")
        command = command === direction.command ? direction.back : direction.command;
    }
  }

  /** @returns undefined if the run ended before it reached that point: runs differ by a few points */
  async explore(point: Point): Promise<Outcome | undefined> {
    const began = Date.now();
    const { direction, at, recovery, outage } = point;
    await this.beginFrom(direction.from);
    const fault = await (outage ? this.cutOffAt(point, outage) : this.killAt(point));
    if (!fault) {
      this.state = direction.to;
      return undefined;
    }
    const { where, findings } = fault;
    const next = recovery === "again" ? direction.command : direction.back;
    const ended = await this.carryOutAsTold(next);
    if (ended.how !== "succeeded") findings.push(stuck(`then ${next} ${ended.how}`, ended));
    this.state = recovery === "again" ? direction.to : direction.from;
    if (next === "source") this.state = "source";
    await this.judge(findings);
    const seconds = (Date.now() - began) / 1000;
    return { direction: direction.name, at, recovery, outage, where, findings, seconds };
  }

  /** @returns undefined if the run ended before it reached the point */
  private async killAt({ direction: { command }, at }: Point): Promise<FaultReport | undefined> {
    const ended = await this.carryOut(command, at);
    if (ended.how === "succeeded") return undefined;
    const findings = ended.how === "killed" ? [] : [stuck(`${command} ${ended.how}`, ended)];
    return { where: this.describePoint(at), findings };
  }

  /**
   * The command may fail or succeed without the hosts, but it must end. If it succeeds, clients must be able to write.
   * @returns undefined if the run succeeded before it reached the point
   */
  private async cutOffAt(
    { direction: { command }, at }: Point,
    outage: Outage,
  ): Promise<FaultReport | undefined> {
    const hosts = selectHosts(this.subject.lab, outage, at);
    let place: string | undefined;
    const ended = await this.carryOut(command, at, async () => {
      place = this.describePoint(at);
      await Promise.all(hosts.map(cutOff));
    });
    if (place === undefined) {
      if (ended.how === "succeeded") return undefined;
      return { where: "before the outage", findings: [stuck(`${command} ${ended.how}`, ended)] };
    }
    const findings = ended.how === "succeeded" ? await found("stuck", () => this.load.untilWriting()) : [];
    if (ended.how !== "succeeded" && ended.how !== "failed")
      findings.push(stuck(`${command} ${ended.how}`, ended));
    await Promise.all(hosts.map(reconnect));
    // After a destroy, no later command would complete the deferred steps, so run the command that its warning names.
    if (command === "destroy" && ended.how === "succeeded" && ended.output.includes(commandFor("source")))
      await this.carryOut("source", 0);
    const names = hosts.map(({ name }) => name).join(", ");
    return {
      where: `${place}; ${names} cut off; the command ${ended.how}`,
      findings,
    };
  }

  private describePoint(at: number): string {
    return `${at % 2 === 1 ? "done, not written, after" : "written, not done:"} ${lastEntry(this.subject.lab)}`;
  }

  /**
   * Checks the invariants, unless there are findings already, and adds what the monitor has seen and what ClickHouse
   * has logged as fatal. After any finding, it keeps the hosts' logs and restores the lab.
   */
  private async judge(findings: Observation[]): Promise<Observation[]> {
    if (findings.length === 0) findings.push(...(await this.checkNow()));
    findings.push(...this.watch.take());
    const crashes = newCrashes();
    if (crashes) findings.push({ kind: "fatal", what: crashes.message });
    if (findings.length === 0) return findings;
    console.log(keepEvidence("chaos", findings.map(({ kind, what }) => `${kind}: ${what}`).join("\n")));
    await this.startOver();
    return findings;
  }

  /** Checks that everything that was ever acknowledged still exists. */
  async end(): Promise<Observation[]> {
    return [...this.earlier, ...(await this.checkAll())];
  }

  async close(): Promise<void> {
    this.watch.stop();
    await this.load.end();
  }

  /** Before the first `up`, no host may have traces of an earlier migration: no journal, no kept originals, no data. */
  private async beginFrom(state: State): Promise<void> {
    if (Date.now() - this.freshAt > LAB_LIFE_MS) {
      this.earlier.push(...(await this.checkAll()));
      await this.startOver();
    }
    await this.goTo(state);
    const { lab } = this.subject;
    if (state !== "nothing") return;
    const tracesOn = ({ role }: HostSpec) =>
      role === "new-zookeeper" && this.subject.movesAll
        ? [STATE_FOLDER, ZK_DATA_DIR, ZK_DATA_LOG_DIR]
        : [STATE_FOLDER];
    await Promise.all(lab.specs.map((spec) => lab.host(spec.name).exec(["rm", "-rf", ...tracesOn(spec)])));
  }

  private async goTo(state: State): Promise<void> {
    while (this.state !== state) {
      const ways = DIRECTIONS.filter((one) => one.from === this.state);
      const step = ways.find((one) => one.to === state) ?? ways[0];
      if (!step) throw new Error(`no way leads away from ${this.state}`);
      const ended = await this.carryOut(step.command, 0);
      if (ended.how !== "succeeded")
        throw new Error(`${step.name} ${ended.how}, though it was not killed:\n${ended.output}`);
      this.state = step.to;
      await this.load.untilWriting();
    }
  }

  /**
   * Runs a command and follows its advice, as an operator would. If the creation of an ensemble or a migration was
   * killed, `destroy` does not know about that resource, and says what to run first: in Pulumi's warning (see
   * docs/troubleshooting.md), or in its refusal of a half-finished migration.
   */
  private async carryOutAsTold(command: Command, crashAt = 0): Promise<Ended> {
    const ended = await this.carryOut(command, crashAt);
    const refused = "pulumi config set active source && pulumi up, then pulumi destroy";
    const told = [`ensemble, ${INTERRUPTED_CREATE}`, refused].some((words) => ended.output.includes(words));
    if (ended.how === "killed" || command !== "destroy" || !told) return ended;
    const back = await this.carryOut("source", 0);
    return back.how === "succeeded" ? this.carryOut("destroy", 0) : back;
  }

  private async carryOut(
    command: Command,
    crashAt: number,
    insteadOfKill?: () => Promise<void>,
  ): Promise<Ended> {
    this.watch.start();
    const ended = await carryOut(command, this.folder, crashAt, insteadOfKill);
    appendFileSync(
      join(this.folder, "log.txt"),
      `== ${command}, crash point ${crashAt}: ${ended.how}\n${ended.output}\n`,
    );
    return ended;
  }

  private checkAll(): Promise<Observation[]> {
    this.watch.stop();
    return this.invariants.checkAll(activeSideIn(this.state));
  }

  /** Stops the monitor first, because during the check the explorer is itself a client of both sides. */
  private async checkNow(): Promise<Observation[]> {
    this.watch.stop();
    return this.invariants.check(activeSideIn(this.state));
  }

  /** Restores the initial lab, so that the next point does not report damage that this point caused. */
  private async startOver(): Promise<void> {
    this.watch.stop();
    await this.load.end();
    await this.subject.lab.restore(INSTALLED);
    rmSync(join(this.folder, "state.json"), { force: true });
    this.state = "nothing";
    this.freshAt = Date.now();
    this.subject.forget?.();
    this.load = await Load.start(this.folder, this.subject.load);
    this.invariants = new Invariants(this.subject, this.load);
  }
}

/** An invariant failed in a run that was not killed. */
export class FoundUnkilled extends Error {
  constructor({ name }: Direction, findings: readonly Observation[]) {
    const all = findings.map(({ kind, what }) => `${kind}: ${what}`).join("\n");
    super(`after ${name}, which was not killed:\n${all}`);
  }
}

function stuck(what: string, ended: Ended): Observation {
  return { kind: "stuck", what: `${what}:\n${ended.output.trim().split("\n").slice(-12).join("\n")}` };
}

function activeSideIn(state: State): Side {
  return state === "target" ? "target" : "source";
}
