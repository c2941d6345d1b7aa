/**
 * One lane of the explorer: a process with its own lab and its share of the crash points of one subject. main.ts starts
 * it and gives it its share. The lane sends back its findings as one message, even if it fails or is interrupted.
 */
import { mkdirSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { bootLab } from "../lab/lab";
import { checkout, inventoryFile } from "../lab/layout";
import { choosePoints, gapsOf, gapsToAndFro, type Fault } from "./choose";
import { MOVER } from "./command";
import { DIRECTIONS, Explorer, FoundUnkilled, MANNERS, type Outcome, type Relay } from "./explore";
import { FOUND, type Observation } from "./finding";
import { labOf, subjectOf, type SubjectName } from "./subjects";
import { Tried } from "./tried";

export interface Share {
  readonly subject: SubjectName;
  /** Which part this is, out of `parts`. */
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

export interface Verdict {
  readonly subject: SubjectName;
  relays: readonly Relay[];
  outcomes: readonly Outcome[];
  atLast: readonly Observation[];
}

/** The shortest round trip. It is enough to learn the texts of the files. */
const ROUND_TRIP = DIRECTIONS.filter(({ name }) => name === "up" || name === "destroy");
const begun = Date.now();
/** Set by ^C. The lane finishes what it is doing, and reports what it has tried so far. */
let interrupted = false;
process.on("SIGINT", () => (interrupted = true));

async function explore(share: Share, verdict: Verdict): Promise<void> {
  const { subject, part, parts, points, only, seed, fault } = share;
  const folder = join(dirname(inventoryFile()), "chaos");
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  const lab = await bootLab({ ...labOf(subject), znodes: 300, replace: true });
  say("the lab is up");
  let explorer: Explorer | undefined;
  try {
    explorer = await Explorer.begin(subjectOf(lab, subject), folder);
    const tried = share.resume ? Tried.goOn(triedFile(share), MOVER) : Tried.begin(triedFile(share), MOVER);
    verdict.relays = tried.relays;
    verdict.outcomes = tried.outcomes;
    if (share.resume)
      say(`${tried.outcomes.length} crash points and ${tried.relays.length} kill series were tried before`);
    const directions = DIRECTIONS.filter(({ name }) => only === undefined || name === only);
    const counts = await explorer.learn(
      directions.every((one) => ROUND_TRIP.includes(one)) ? ROUND_TRIP : DIRECTIONS,
    );
    say(`crash points: ${[...counts].map(([name, count]) => `${name} ${count}`).join(", ")}; seed ${seed}`);
    const mine = <T>(all: readonly T[]) => all.filter((_, index) => index % parts === part);
    const gaps = gapsOf(seed);
    const relays = directions.flatMap((direction) => MANNERS.map((mode) => ({ direction, mode })));
    const hasFound = () => [...tried.relays, ...tried.outcomes].some(({ findings }) => findings.length > 0);
    const stops = () => interrupted || (share.bail && hasFound());
    for (const { direction, mode } of share.relays && fault === "kill" ? mine(relays) : []) {
      if (stops()) break;
      if (tried.hasRelay(direction.name, mode)) continue;
      const count = counts.get(direction.name) ?? 1;
      const relay = await explorer.relay(
        direction,
        mode,
        mode === "alternating" ? gapsToAndFro(seed, count) : gaps,
      );
      tried.addRelay(relay);
      say(`kill series ${direction.name}, ${mode}, killed ${relay.kills} times: ${formatFindings(relay)}`);
    }
    const all = new Map(directions.map(({ name }) => [name, counts.get(name) ?? 0]));
    const chosen = choosePoints(all, { seed, atMost: points, part, parts, fault });
    for (const [index, point] of chosen.entries()) {
      if (stops()) break;
      if (tried.has(point)) continue;
      const outcome = await explorer.explore(point);
      if (!outcome) continue;
      tried.add(outcome);
      const { at, direction, recovery } = point;
      const then = recovery === "again" ? `${direction.command} again` : direction.back;
      const where = `${direction.name} ${at} (${outcome.where})`;
      say(`${index + 1}/${chosen.length} ${where}, then ${then}: ${formatFindings(outcome)}`);
    }
    verdict.atLast = await explorer.end();
    for (const { kind, what } of verdict.atLast) say(`at the end: ${kind}: ${what}`);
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

/** Does not depend on the lane, because which lab a share gets depends on how fast the others are. */
function triedFile({ subject, fault, part, parts }: Share): string {
  const file = `${subject.replace(" ", "-")}-${fault}-${part + 1}-of-${parts}.jsonl`;
  return join(checkout(), ".lab/chaos-tried", file);
}

const share = JSON.parse(process.argv[2] ?? "") as Share;
const name = share.parts === 1 ? share.subject : `${share.subject} ${share.part + 1}/${share.parts}`;

function say(line: string): void {
  console.log(`${((Date.now() - begun) / 1000).toFixed(0).padStart(5)} s  ${name}: ${line}`);
}

const verdict: Verdict = { subject: share.subject, relays: [], outcomes: [], atLast: [] };
explore(share, verdict)
  .catch((error: unknown) => {
    console.error(`${name}:`, error instanceof FoundUnkilled ? error.message : error);
    process.exitCode = error instanceof FoundUnkilled ? FOUND : 1;
  })
  .finally(() => process.send?.(verdict, () => process.disconnect()));
