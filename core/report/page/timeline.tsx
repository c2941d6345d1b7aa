/**
 * The timeline as a picture: a bar for each phase of each run, and the time in which writes were paused.
 *
 * Horizontal sizes are in percent, so that the text is not scaled on a small screen. Vertical sizes are in pixels.
 */
import type { Interval } from "../../engine/interval";
import { formatPhaseName } from "../../engine/step";
import type { Pause } from "../../engine/timeline";
import { formatPauseLength } from "../format-pauses";
import type { NamedInterval, Report } from "../model";
import { formatDuration } from "./parts";

const TOP_MARGIN_PX = 26;
const ROW_HEIGHT_PX = 38;
const AXIS_HEIGHT_PX = 26;
/** Within a row: the baseline of the label, and the bar below it. */
const LABEL_BASELINE_PX = 12;
const BAR_TOP_PX = 17;
/** How far the vertical lines reach beyond the rows. */
const OVERHANG_PX = 4;
/** The room that a label is assumed to need. */
const LABEL_WIDTH_PERCENT = 30;
/** Keeps a very short phase visible. */
const MIN_BAR_WIDTH_PERCENT = 0.3;
/** Avoids a division by zero. */
const MIN_TOTAL_SECONDS = 0.001;

type Anchor = "start" | "middle" | "end";

export function Timeline({ report }: { report: Report }) {
  const rows = report.runs
    .flatMap((run) => run.phases)
    .map((row) => ({ ...row, name: formatPhaseName(row.name) }));
  const scale = createTimeScale(report.whole);
  const height = TOP_MARGIN_PX + rows.length * ROW_HEIGHT_PX + AXIS_HEIGHT_PX;
  return (
    <div class="card">
      <svg height={height} role="img" aria-label={formatAriaLabel(report, rows)}>
        {chooseTicks(report.whole.seconds).map((tick) => (
          <Tick seconds={tick} totalSeconds={report.whole.seconds} height={height} />
        ))}
        {report.writePause && <PauseBand pause={report.writePause} scale={scale} height={height} />}
        {rows.map((row, index) => (
          <Bar row={row} scale={scale} top={TOP_MARGIN_PX + index * ROW_HEIGHT_PX} />
        ))}
      </svg>
    </div>
  );
}

type Scale = (at: string) => number;

/** Returns a function that maps a timestamp to a percentage of the chart's width. */
function createTimeScale({ from, seconds }: Interval): Scale {
  const length = Math.max(seconds, MIN_TOTAL_SECONDS) * 1000;
  return (at) => ((Date.parse(at) - Date.parse(from)) / length) * 100;
}

function Bar({ row, scale, top }: { row: NamedInterval; scale: Scale; top: number }) {
  const left = scale(row.from);
  const width = Math.max(scale(row.to) - left, MIN_BAR_WIDTH_PERCENT);
  return (
    <>
      <Label
        place={placeLabelFrom(left)}
        y={top + LABEL_BASELINE_PX}
        text={`${row.name}  ${formatDuration(row.seconds)}`}
      />
      <rect
        class="bar"
        x={formatPercent(left)}
        y={top + BAR_TOP_PX}
        width={formatPercent(width)}
        height={14}
        rx={3}
      />
    </>
  );
}

function PauseBand({ pause, scale, height }: { pause: Pause; scale: Scale; height: number }) {
  const left = scale(pause.from);
  const right = scale(pause.to);
  const bottom = height - AXIS_HEIGHT_PX + OVERHANG_PX;
  return (
    <>
      <rect class="pause" x={formatPercent(left)} y={0} width={formatPercent(right - left)} height={bottom} />
      <line class="pause-edge" x1={formatPercent(left)} x2={formatPercent(left)} y1={0} y2={bottom} />
      <line class="pause-edge" x1={formatPercent(right)} x2={formatPercent(right)} y1={0} y2={bottom} />
      <Label
        place={placeLabelAround((left + right) / 2)}
        y={15}
        text={`writes paused ${formatPauseLength(pause)}`}
        className="pausetext"
      />
    </>
  );
}

/** Where a label stands. It must stay inside the chart, so near an edge its text runs away from that edge. */
interface LabelPlace {
  /** In percent of the chart's width. */
  readonly x: number;
  readonly anchor: Anchor;
}

interface LabelProps {
  readonly place: LabelPlace;
  readonly y: number;
  readonly text: string;
  readonly className?: string;
}

function Label({ place, y, text, className }: LabelProps) {
  return (
    <text class={className} x={formatPercent(place.x)} y={y} text-anchor={place.anchor}>
      {text}
    </text>
  );
}

function placeLabelFrom(left: number): LabelPlace {
  return { x: left, anchor: isNearRightEdge(left) ? "end" : "start" };
}

function placeLabelAround(centre: number): LabelPlace {
  if (isNearRightEdge(centre)) return { x: 100, anchor: "end" };
  return centre > LABEL_WIDTH_PERCENT ? { x: centre, anchor: "middle" } : { x: 0, anchor: "start" };
}

function isNearRightEdge(x: number): boolean {
  return x > 100 - LABEL_WIDTH_PERCENT;
}

function Tick({ seconds, totalSeconds, height }: { seconds: number; totalSeconds: number; height: number }) {
  const at = (seconds / Math.max(totalSeconds, MIN_TOTAL_SECONDS)) * 100;
  return (
    <>
      <line
        class="tick"
        x1={formatPercent(at)}
        x2={formatPercent(at)}
        y1={TOP_MARGIN_PX - OVERHANG_PX}
        y2={height - AXIS_HEIGHT_PX + OVERHANG_PX}
      />
      <text class="soft" x={formatPercent(at)} y={height - 6} text-anchor={chooseTickAnchor(at)}>
        {seconds === 0 ? "0" : formatTick(seconds)}
      </text>
    </>
  );
}

/**
 * Centres a tick's text, except at the ends of the axis.
 * @param at in percent of the chart's width
 */
function chooseTickAnchor(at: number): Anchor {
  if (at === 0) return "start";
  return at > 95 ? "end" : "middle";
}

const DAY_SECONDS = 86_400;
const ROUND_INTERVALS_SECONDS = [
  1,
  2,
  5,
  10,
  15,
  30,
  60,
  120,
  300,
  600,
  1800,
  3600,
  7200,
  14_400,
  28_800,
  DAY_SECONDS,
];
const MAX_INTERVALS = 5;

/** Chooses at most six round positions for the time axis, in seconds from 0. */
function chooseTicks(totalSeconds: number): number[] {
  const minInterval = totalSeconds / MAX_INTERVALS;
  const wholeDays = Math.ceil(minInterval / DAY_SECONDS) * DAY_SECONDS;
  const interval = ROUND_INTERVALS_SECONDS.find((candidate) => candidate >= minInterval) ?? wholeDays;
  return Array.from({ length: Math.floor(totalSeconds / interval) + 1 }, (_, index) => index * interval);
}

function formatTick(seconds: number): string {
  if (seconds < 120) return `${seconds} s`;
  return seconds % 3600 === 0 ? `${seconds / 3600} h` : `${seconds / 60} min`;
}

function formatPercent(value: number): string {
  return `${Math.round(value * 100) / 100}%`;
}

function formatAriaLabel({ writePause }: Report, rows: readonly NamedInterval[]): string {
  const phases = rows.map(({ name, seconds }) => `${name} ${formatDuration(seconds)}`).join(", ");
  return writePause ? `${phases}; writes paused ${formatPauseLength(writePause)}` : phases;
}
