/**
 * One lane of the explorer: a process with its own lab and its share of the crash points of one subject. main.ts starts
 * it and gives it its share. The lane sends back its findings as one message, even if it fails or is interrupted.
 */
import { mkdirSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { bootLab } from "../lab/lab";
import { getCheckoutDir, getInventoryFile } from "../lab/layout";
import { chooseCrashPoints, generateKillGaps, generateAlternatingKillGaps, type Fault } from "./choose";
import { MOVER } from "./command";
import { DIRECTIONS, Explorer, BaselineFailed, SERIES_MODES, type Outcome, type KillSeries } from "./explore";
import { FINDINGS_EXIT_CODE, type ChaosFinding } from "./finding";
import { getLabOptions, createSubject, type SubjectName } from "./subjects";
import { ProgressLog } from "./progress-log";

export interface Shard {
  readonly subject: SubjectName;
  /** The zero-based index of this shard, out of `parts`. */
  readonly part: number;
  readonly parts: number;
  readonly points?: number;
  readonly only?: string;
  readonly fault: Fault;
  readonly seed: number;
  /** Whether to reuse the results of an earlier run instead of repeating its crash points. */
  readonly resume: boolean;
  /** Whether to run kill series, in which a command is killed repeatedly. */
  readonly relays: boolean;
  /** Stop at the first finding. */
  readonly bail: boolean;
}

export interface LaneResult {
  readonly subject: SubjectName;
  relays: readonly KillSeries[];
  outcomes: readonly Outcome[];
  atLast: readonly ChaosFinding[];
}

/** `up` and `destroy`, which together write every valid content of the configuration files. */
const ROUND_TRIP = DIRECTIONS.filter(({ name }) => name === "up" || name === "destroy");
const begun = Date.now();
/** Set by ^C. The lane finishes what it is doing, and reports what it has tried so far. */
let interrupted = false;
process.on("SIGINT", () => (interrupted = true));

async function exploreShard(shard: Shard, verdict: LaneResult): Promise<void> {
  const { subject, part, parts, points, only, seed, fault } = shard;
  const directory = join(dirname(getInventoryFile()), "chaos");
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  const lab = await bootLab({ ...getLabOptions(subject), znodes: 300, replace: true });
  log("the lab is up");
  let explorer: Explorer | undefined;
  try {
    explorer = await Explorer.begin(createSubject(lab, subject), directory);
    const tried = shard.resume
      ? ProgressLog.resume(getProgressFile(shard), MOVER)
      : ProgressLog.begin(getProgressFile(shard), MOVER);
    verdict.relays = tried.relays;
    verdict.outcomes = tried.outcomes;
    if (shard.resume)
      log(`${tried.outcomes.length} crash points and ${tried.relays.length} kill series were tried before`);
    const directions = DIRECTIONS.filter(({ name }) => only === undefined || name === only);
    const counts = await explorer.runBaseline(
      directions.every((direction) => ROUND_TRIP.includes(direction)) ? ROUND_TRIP : DIRECTIONS,
    );
    log(`crash points: ${[...counts].map(([name, count]) => `${name} ${count}`).join(", ")}; seed ${seed}`);
    const selectShardItems = <T>(all: readonly T[]) => all.filter((_, index) => index % parts === part);
    const gaps = generateKillGaps(seed);
    const relays = directions.flatMap((direction) => SERIES_MODES.map((mode) => ({ direction, mode })));
    const hasFindings = () =>
      [...tried.relays, ...tried.outcomes].some(({ findings }) => findings.length > 0);
    const shouldStop = () => interrupted || (shard.bail && hasFindings());
    for (const { direction, mode } of shard.relays && fault === "kill" ? selectShardItems(relays) : []) {
      if (shouldStop()) break;
      if (tried.hasKillSeries(direction.name, mode)) continue;
      const count = counts.get(direction.name) ?? 1;
      const series = await explorer.runKillSeries(
        direction,
        mode,
        mode === "alternating" ? generateAlternatingKillGaps(seed, count) : gaps,
      );
      tried.addKillSeries(series);
      log(`kill series ${direction.name}, ${mode}, killed ${series.kills} times: ${formatFindings(series)}`);
    }
    const all = new Map(directions.map(({ name }) => [name, counts.get(name) ?? 0]));
    const chosen = chooseCrashPoints(all, { seed, atMost: points, part, parts, fault });
    for (const [index, point] of chosen.entries()) {
      if (shouldStop()) break;
      if (tried.hasTriedCrashPoint(point)) continue;
      const outcome = await explorer.exploreCrashPoint(point);
      if (!outcome) continue;
      tried.addOutcome(outcome);
      const { at, direction, recovery } = point;
      const then = recovery === "again" ? `${direction.command} again` : direction.back;
      const where = `${direction.name} ${at} (${outcome.where})`;
      log(`${index + 1}/${chosen.length} ${where}, then ${then}: ${formatFindings(outcome)}`);
    }
    verdict.atLast = await explorer.runFinalChecks();
    for (const { kind, what } of verdict.atLast) log(`at the end: ${kind}: ${what}`);
  } finally {
    await explorer?.close();
    await lab.down();
  }
}

function formatFindings({ findings, seconds }: Pick<Outcome, "findings" | "seconds">): string {
  const verdict =
    findings.length === 0 ? "ok" : findings.map(({ kind, what }) => `\n  ${kind}: ${what}`).join("");
  return `${verdict}  ${seconds.toFixed(1)} s`;
}

/** The path depends only on the shard, because a resumed run may assign the shard to a different lane. */
function getProgressFile({ subject, fault, part, parts }: Shard): string {
  const file = `${subject.replace(" ", "-")}-${fault}-${part + 1}-of-${parts}.jsonl`;
  return join(getCheckoutDir(), ".lab/chaos-tried", file);
}

const shard = JSON.parse(process.argv[2] ?? "") as Shard;
const name = shard.parts === 1 ? shard.subject : `${shard.subject} ${shard.part + 1}/${shard.parts}`;

function log(line: string): void {
  console.log(`${((Date.now() - begun) / 1000).toFixed(0).padStart(5)} s  ${name}: ${line}`);
}

const verdict: LaneResult = { subject: shard.subject, relays: [], outcomes: [], atLast: [] };
exploreShard(shard, verdict)
  .catch((error: unknown) => {
    console.error(`${name}:`, error instanceof BaselineFailed ? error.message : error);
    process.exitCode = error instanceof BaselineFailed ? FINDINGS_EXIT_CODE : 1;
  })
  .finally(() => process.send?.(verdict, () => process.disconnect()));
