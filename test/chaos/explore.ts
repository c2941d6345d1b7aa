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
import { formatActivateCommand } from "../../core/engine/advice";
import { STATE_DIRECTORY } from "../../core/journal/state-directory";
import { UNDO_AFTER_FAILURE_MESSAGE } from "../../core/operations/migration/move-recovery";
import { collectNewCrashes } from "../lab/clickhouse-log";
import { saveFailureLogs } from "../lab/failure-logs";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR, type HostSpec } from "../lab/layout";
import { Load } from "../lab/load/process";
import { bundleOperatorProgram, runOperatorCommand, type Command, type CommandResult } from "./command";
import { catchErrorAsFinding, type ChaosFinding } from "./finding";
import { Invariants } from "./invariants";
import { describeLastJournalEntry } from "./last-entry";
import { blockSsh, unblockSsh, selectOutageHosts, type Outage } from "./outage";
import { INTERRUPTED_CREATE } from "./resources";
import type { Side, Subject } from "./subject";
import { InvariantMonitor } from "./invariant-monitor";

/**
 * The state of the Pulumi stack between two commands: it is empty, its consumers are on the target, or they are back on
 * the source.
 */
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

export interface CrashPoint {
  readonly direction: Direction;
  /** Number of the crash point. */
  readonly at: number;
  readonly recovery: "again" | "back";
  /** The hosts that become unreachable at this point. @default the run is killed instead */
  readonly outage?: Outage;
}

/**
 * The result of one crash point. It must be serializable, because a lane (worker process) sends it to the main process.
 */
export interface Outcome {
  /** Name of the direction. */
  readonly direction: string;
  readonly at: number;
  readonly recovery: CrashPoint["recovery"];
  readonly outage?: Outage;
  /** The last line of the journal when the run was killed, and whether that was before or after a write to it. */
  readonly where: string;
  readonly findings: readonly ChaosFinding[];
  readonly seconds: number;
}

type FaultReport = Pick<Outcome, "where"> & { readonly findings: ChaosFinding[] };

/** How a run continues after each kill: with the same command, or alternating with the command that undoes it. */
export const SERIES_MODES = ["repeated", "alternating"] as const;
export type SeriesMode = (typeof SERIES_MODES)[number];

export interface KillSeries {
  /** Name of the direction. */
  readonly direction: string;
  readonly mode: SeriesMode;
  readonly kills: number;
  readonly findings: readonly ChaosFinding[];
  readonly seconds: number;
}

const SAVED_LAB_NAME = "chaos-begin";
/** The lab is restored after this time, because the load keeps adding data and would make each move slower. */
const LAB_LIFE_MS = 8 * 60_000;
/** Alternating commands make hardly any progress. After this many kills, the last command may run to its end. */
const MAX_ALTERNATING_KILLS = 12;
/**
 * A move that is killed between its freeze and its commit starts over, so a series of short gaps may never end. After this
 * many kills, each further kill lengthens the gaps by one journal entry, which has two crash points.
 */
const KILLS_BEFORE_LONGER_GAPS = 30;

export class Explorer {
  private state: State = "nothing";
  /** Findings from the final checks that ran before each restore of the lab. */
  private readonly earlier: ChaosFinding[] = [];
  /** When the lab was last in its initial state. */
  private freshAt = Date.now();

  private constructor(
    private readonly subject: Subject,
    private readonly directory: string,
    private load: Load,
    private invariants: Invariants,
    private readonly monitor: InvariantMonitor,
  ) {}

  static async begin(subject: Subject, directory: string): Promise<Explorer> {
    writeFileSync(join(directory, "arguments.json"), JSON.stringify(subject.args));
    rmSync(join(directory, "state.json"), { force: true });
    await bundleOperatorProgram();
    await subject.lab.save(SAVED_LAB_NAME);
    const load = await Load.start(directory, subject.load);
    return new Explorer(
      subject,
      directory,
      load,
      new Invariants(subject, load),
      new InvariantMonitor(subject),
    );
  }

  /**
   * Runs every direction once without a kill, to learn the valid contents of the configuration files and the number of
   * crash points.
   */
  async runBaseline(directions = DIRECTIONS): Promise<Map<string, number>> {
    const counts = new Map<string, number>();
    for (const direction of directions) {
      const { name } = direction;
      const ended = await this.runCommand(direction.command, 0);
      if (ended.how !== "succeeded")
        throw new BaselineFailed(direction, [createStuckFinding(`${direction.command} ${ended.how}`, ended)]);
      counts.set(name, ended.crashPoints);
      this.state = direction.to;
      const findings = await this.checkInvariants();
      findings.push(...this.monitor.takeFindings());
      if (findings.length > 0) throw new BaselineFailed(direction, findings);
    }
    const unintended = this.findUnexpectedConfigContents();
    if (unintended.length > 0) throw new Error(unintended.join("\n"));
    this.monitor.endBaseline();
    return counts;
  }

  findUnexpectedConfigContents(): string[] {
    return this.monitor.findUnexpectedConfigContents();
  }

  /**
   * Runs a kill series: kills one direction repeatedly, each time a few crash points later, until a command completes.
   */
  async runKillSeries(direction: Direction, mode: SeriesMode, gaps: Iterator<number>): Promise<KillSeries> {
    const began = Date.now();
    await this.prepareStartingState(direction.from);
    let command = direction.command;
    let kills = 0;
    for (;;) {
      const isFinalRun = mode === "alternating" && kills >= MAX_ALTERNATING_KILLS;
      const extraPoints = 2 * Math.max(0, kills - KILLS_BEFORE_LONGER_GAPS);
      const crashAt = isFinalRun ? 0 : (gaps.next().value as number) + extraPoints;
      const ended = await this.runAndFollowAdvice(command, crashAt);
      // A kill must not hide that the run had already failed: the next command would finish the undo and start afresh.
      const how = ended.output.includes(UNDO_AFTER_FAILURE_MESSAGE) ? "failed" : ended.how;
      if (how !== "killed") {
        this.state = command === direction.command ? direction.to : direction.from;
        const findings = await this.collectFindings(
          how === "succeeded" ? [] : [createStuckFinding(`${command} ${how}`, ended)],
        );
        return { direction: direction.name, mode, kills, findings, seconds: (Date.now() - began) / 1000 };
      }
      kills++;
      if (mode === "alternating")
        command = command === direction.command ? direction.back : direction.command;
    }
  }

  /**
   * Injects a fault at one crash point, runs the recovery command and checks the invariants.
   * @returns undefined if the run ended before it reached that point: runs differ by a few points
   */
  async exploreCrashPoint(point: CrashPoint): Promise<Outcome | undefined> {
    const began = Date.now();
    const { direction, at, recovery, outage } = point;
    await this.prepareStartingState(direction.from);
    const fault = await (outage ? this.injectOutage(point, outage) : this.injectKill(point));
    if (!fault) {
      this.state = direction.to;
      return undefined;
    }
    const { where, findings } = fault;
    const next = recovery === "again" ? direction.command : direction.back;
    const ended = await this.runAndFollowAdvice(next);
    if (ended.how !== "succeeded") findings.push(createStuckFinding(`then ${next} ${ended.how}`, ended));
    this.state = recovery === "again" ? direction.to : direction.from;
    if (next === "source") this.state = "source";
    await this.collectFindings(findings);
    const seconds = (Date.now() - began) / 1000;
    return { direction: direction.name, at, recovery, outage, where, findings, seconds };
  }

  /** @returns undefined if the run ended before it reached the point */
  private async injectKill({ direction: { command }, at }: CrashPoint): Promise<FaultReport | undefined> {
    const ended = await this.runCommand(command, at);
    if (ended.how === "succeeded") return undefined;
    const findings = ended.how === "killed" ? [] : [createStuckFinding(`${command} ${ended.how}`, ended)];
    return { where: this.describeCrashPoint(at), findings };
  }

  /**
   * Makes some hosts unreachable at a crash point. The command may then fail or succeed, but must not hang. If it
   * succeeds, clients must be able to write.
   * @returns undefined if the run succeeded before it reached the point
   */
  private async injectOutage(
    { direction: { command }, at }: CrashPoint,
    outage: Outage,
  ): Promise<FaultReport | undefined> {
    const hosts = selectOutageHosts(this.subject.lab, outage, at);
    let place: string | undefined;
    const ended = await this.runCommand(command, at, async () => {
      place = this.describeCrashPoint(at);
      await Promise.all(hosts.map(blockSsh));
    });
    if (place === undefined) {
      if (ended.how === "succeeded") return undefined;
      return { where: "before the outage", findings: [createStuckFinding(`${command} ${ended.how}`, ended)] };
    }
    const findings =
      ended.how === "succeeded" ? await catchErrorAsFinding("stuck", () => this.load.waitForWrites()) : [];
    if (ended.how !== "succeeded" && ended.how !== "failed")
      findings.push(createStuckFinding(`${command} ${ended.how}`, ended));
    await Promise.all(hosts.map(unblockSsh));
    // A destroy defers its steps on unreachable hosts, and no later command would run them. Follow its warning and
    // activate the source.
    if (
      command === "destroy" &&
      ended.how === "succeeded" &&
      ended.output.includes(formatActivateCommand("source"))
    )
      await this.runCommand("source", 0);
    const names = hosts.map(({ name }) => name).join(", ");
    return {
      where: `${place}; ${names} cut off; the command ${ended.how}`,
      findings,
    };
  }

  private describeCrashPoint(at: number): string {
    return `${at % 2 === 1 ? "done, not written, after" : "written, not done:"} ${describeLastJournalEntry(this.subject.lab)}`;
  }

  /**
   * Checks the invariants, unless there are findings already, and adds what the monitor has seen and what ClickHouse
   * has logged as fatal. After any finding, it keeps the hosts' logs and restores the lab.
   */
  private async collectFindings(findings: ChaosFinding[]): Promise<ChaosFinding[]> {
    if (findings.length === 0) findings.push(...(await this.checkInvariants()));
    findings.push(...this.monitor.takeFindings());
    const crashes = collectNewCrashes();
    if (crashes) findings.push({ kind: "fatal", what: crashes.message });
    if (findings.length === 0) return findings;
    console.log(saveFailureLogs("chaos", findings.map(({ kind, what }) => `${kind}: ${what}`).join("\n")));
    await this.restoreLab();
    return findings;
  }

  /** Checks that everything that was ever acknowledged still exists. */
  async runFinalChecks(): Promise<ChaosFinding[]> {
    return [...this.earlier, ...(await this.verifyAllWrites())];
  }

  async close(): Promise<void> {
    this.monitor.stop();
    await this.load.end();
  }

  /**
   * Brings the stack into `state`. For "nothing", also deletes the journals, saved originals and data of earlier
   * migrations.
   */
  private async prepareStartingState(state: State): Promise<void> {
    if (Date.now() - this.freshAt > LAB_LIFE_MS) {
      this.earlier.push(...(await this.verifyAllWrites()));
      await this.restoreLab();
    }
    await this.driveStackToState(state);
    const { lab } = this.subject;
    if (state !== "nothing") return;
    const listLeftoverDirectories = ({ role }: HostSpec) =>
      role === "new-zookeeper" && this.subject.movesAll
        ? [STATE_DIRECTORY, ZK_DATA_DIR, ZK_DATA_LOG_DIR]
        : [STATE_DIRECTORY];
    await Promise.all(
      lab.specs.map((spec) => lab.host(spec.name).exec(["rm", "-rf", ...listLeftoverDirectories(spec)])),
    );
  }

  private async driveStackToState(state: State): Promise<void> {
    while (this.state !== state) {
      const ways = DIRECTIONS.filter((direction) => direction.from === this.state);
      const step = ways.find((direction) => direction.to === state) ?? ways[0];
      if (!step) throw new Error(`no way leads away from ${this.state}`);
      const ended = await this.runCommand(step.command, 0);
      if (ended.how !== "succeeded")
        throw new Error(`${step.name} ${ended.how}, though it was not killed:\n${ended.output}`);
      this.state = step.to;
      await this.load.waitForWrites();
    }
  }

  /**
   * Runs a command and follows its advice, as an operator would. If the creation of an ensemble or a migration was
   * killed, `destroy` does not know about that resource, and says what to run first: in Pulumi's warning (see
   * docs/guides/troubleshooting.md), or in its refusal of a half-finished migration.
   */
  private async runAndFollowAdvice(command: Command, crashAt = 0): Promise<CommandResult> {
    const ended = await this.runCommand(command, crashAt);
    const refused = "pulumi config set active source && pulumi up, then pulumi destroy";
    const hasAdvice = [`ensemble, ${INTERRUPTED_CREATE}`, refused].some((words) =>
      ended.output.includes(words),
    );
    if (ended.how === "killed" || command !== "destroy" || !hasAdvice) return ended;
    const back = await this.runCommand("source", 0);
    return back.how === "succeeded" ? this.runCommand("destroy", 0) : back;
  }

  private async runCommand(
    command: Command,
    crashAt: number,
    onPause?: () => Promise<void>,
  ): Promise<CommandResult> {
    this.monitor.start();
    const ended = await runOperatorCommand(command, this.directory, crashAt, onPause);
    appendFileSync(
      join(this.directory, "log.txt"),
      `== ${command}, crash point ${crashAt}: ${ended.how}\n${ended.output}\n`,
    );
    return ended;
  }

  private verifyAllWrites(): Promise<ChaosFinding[]> {
    this.monitor.stop();
    return this.invariants.verifyAllWrites(getActiveSide(this.state));
  }

  /** Stops the monitor first, because during the check the explorer is itself a client of both sides. */
  private async checkInvariants(): Promise<ChaosFinding[]> {
    this.monitor.stop();
    return this.invariants.check(getActiveSide(this.state));
  }

  /** Restores the initial lab, so that the next point does not report damage that this point caused. */
  private async restoreLab(): Promise<void> {
    this.monitor.stop();
    await this.load.end();
    await this.subject.lab.restore(SAVED_LAB_NAME);
    rmSync(join(this.directory, "state.json"), { force: true });
    this.state = "nothing";
    this.freshAt = Date.now();
    this.subject.forget?.();
    this.load = await Load.start(this.directory, this.subject.load);
    this.invariants = new Invariants(this.subject, this.load);
  }
}

/** An invariant failed in a run that was not killed. */
export class BaselineFailed extends Error {
  constructor({ name }: Direction, findings: readonly ChaosFinding[]) {
    const all = findings.map(({ kind, what }) => `${kind}: ${what}`).join("\n");
    super(`after ${name}, which was not killed:\n${all}`);
  }
}

function createStuckFinding(what: string, ended: CommandResult): ChaosFinding {
  return { kind: "stuck", what: `${what}:\n${ended.output.trim().split("\n").slice(-12).join("\n")}` };
}

function getActiveSide(state: State): Side {
  return state === "target" ? "target" : "source";
}
