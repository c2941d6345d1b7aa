/**
 * Chooses which crash points to try, in which order, and which command follows each.
 *
 * The two recoveries alternate from point to point in each direction. A point that begins in the state where the
 * previous one ended needs no extra switchover, so the order is a walk: directions alternate as the states allow. To
 * leave `source`, the walk must go `active forward`, so that direction is explored each time the walk passes there.
 */
import fc from "fast-check";
import { DIRECTIONS, type Direction, type CrashPoint, type State } from "./explore";
import { OUTAGES } from "./outage";

/** What happens at a crash point: the operator's process is killed, or some hosts become unreachable for it. */
export const FAULTS = ["kill", "unreachable"] as const;
export type Fault = (typeof FAULTS)[number];

export interface PointSelection {
  readonly seed: number;
  /** @default all */
  readonly atMost?: number;
  /**
   * The zero-based index of the share of crash points to take, out of `parts` shares.
   * @default all points
   */
  readonly part?: number;
  readonly parts?: number;
  /** @default "kill" */
  readonly fault?: Fault;
}

export function chooseCrashPoints(
  counts: ReadonlyMap<string, number>,
  { seed, atMost, part = 0, parts = 1, fault = "kill" }: PointSelection,
): CrashPoint[] {
  const all = DIRECTIONS.flatMap((direction) =>
    Array.from({ length: counts.get(direction.name) ?? 0 }, (_, index): CrashPoint => ({
      direction,
      at: index + 1,
      // Each journal entry has two crash points, before and after its write. Alternate the recovery from entry to
      // entry.
      recovery: (index >> 1) % 2 === 0 ? "again" : "back",
    })),
  );
  const length = Math.min(atMost ?? all.length, all.length);
  const [chosen = []] = fc.sample(fc.shuffledSubarray(all, { minLength: length, maxLength: length }), {
    seed,
    numRuns: 1,
  });
  // Points are divided among the lanes by number rather than by position, because the lanes' counts may differ
  // slightly.
  const lanePoints = orderToMinimizeStateChanges(chosen.filter(({ at }) => ((at - 1) >> 2) % parts === part));
  if (fault === "kill") return lanePoints;
  // The outages rotate, so that even a small sample includes every kind.
  return lanePoints.map((point, index) => ({ ...point, outage: OUTAGES[(index + seed) % OUTAGES.length] }));
}

/**
 * Generates the number of crash points between two kills of a kill series. Some gaps are long, because a resumed stage
 * rewrites all its intents and the removal of an ensemble restarts at its first stage. With only short gaps, a run
 * would never get past that point.
 */
export function generateKillGaps(seed: number): Generator<number, never> {
  const short = fc.integer({ min: 1, max: 12 });
  const long = fc.integer({ min: 1, max: 50 });
  const gap = fc.oneof({ weight: 4, arbitrary: short }, { weight: 1, arbitrary: long });
  return generateSamples(fc.tuple(gap), seed);
}

/**
 * Generates the kill points for runs that alternate between a command and its opposite. The command is killed at any
 * point, and the opposite early, because it may be short.
 * @param count crash points of the command
 */
export function generateAlternatingKillGaps(seed: number, count: number): Generator<number, never> {
  return generateSamples(fc.tuple(fc.integer({ min: 1, max: count }), fc.integer({ min: 1, max: 12 })), seed);
}

function* generateSamples(arbitrary: fc.Arbitrary<number[]>, seed: number): Generator<number, never> {
  for (let round = 0; ; round++) yield* fc.sample(arbitrary, { seed: seed + round, numRuns: 50 }).flat();
}

function orderToMinimizeStateChanges(points: readonly CrashPoint[]): CrashPoint[] {
  const left = new Map<Direction, CrashPoint[]>(
    DIRECTIONS.map((direction) => [direction, points.filter((point) => point.direction === direction)]),
  );
  const walked: CrashPoint[] = [];
  let state: State = "nothing";
  while (walked.length < points.length) {
    const here = [...left.entries()].filter(([{ from }, list]) => from === state && list.length > 0);
    const rest = [...left.entries()].filter(([, list]) => list.length > 0);
    const [, list] = (here.length > 0 ? here : rest).reduce((a, b) => (b[1].length > a[1].length ? b : a));
    const point = list.pop() as CrashPoint;
    walked.push(point);
    state = getEndState(point);
  }
  return walked;
}

/** The state of the stack after a crash point and its recovery. */
function getEndState({ direction, recovery }: CrashPoint): State {
  return recovery === "again" ? direction.to : direction.from;
}
