/**
 * The timeline as a picture: a bar for each phase of each run, and the time in which writes were paused.
 *
 * Horizontal sizes are in percent, so that the text is not scaled on a small screen. Vertical sizes are in pixels.
 */
import type { Interval } from "../../engine/interval";
import { formatPhaseName } from "../../engine/step";
import type { NamedInterval, Report } from "../model";
import { formatPauseLength } from "../pauses";
import { formatDuration } from "./parts";

const TOP_MARGIN_PX = 26;
const ROW_HEIGHT_PX = 38;
const AXIS_HEIGHT_PX = 26;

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
          <Tick seconds={tick} whole={report.whole.seconds} height={height} />
        ))}
        {report.writePause && <Pause pause={report.writePause} scale={scale} height={height} />}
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
  const length = Math.max(seconds, 0.001) * 1000;
  return (at) => ((Date.parse(at) - Date.parse(from)) / length) * 100;
}

function Bar({ row, scale, top }: { row: NamedInterval; scale: Scale; top: number }) {
  const left = scale(row.from);
  const width = Math.max(scale(row.to) - left, 0.3);
  return (
    <>
      <Label at={left} y={top + 12} text={`${row.name}  ${formatDuration(row.seconds)}`} />
      <rect
        class="bar"
        x={formatPercent(left)}
        y={top + 17}
        width={formatPercent(width)}
        height={14}
        rx={3}
      />
    </>
  );
}

function Pause({
  pause,
  scale,
  height,
}: {
  pause: NonNullable<Report["writePause"]>;
  scale: Scale;
  height: number;
}) {
  const left = scale(pause.from);
  const right = scale(pause.to);
  const bottom = height - AXIS_HEIGHT_PX + 4;
  return (
    <>
      <rect class="pause" x={formatPercent(left)} y={0} width={formatPercent(right - left)} height={bottom} />
      <line class="edge" x1={formatPercent(left)} x2={formatPercent(left)} y1={0} y2={bottom} />
      <line class="edge" x1={formatPercent(right)} x2={formatPercent(right)} y1={0} y2={bottom} />
      <Label
        at={(left + right) / 2}
        y={15}
        text={`writes paused ${formatPauseLength(pause)}`}
        className="pausetext"
        middle
      />
    </>
  );
}

/** A label that stays inside the chart, by being right-aligned when it is near the right edge. */
function Label(props: { at: number; y: number; text: string; className?: string; middle?: boolean }) {
  const { at, y, text, className, middle } = props;
  const anchor = at > 70 ? "end" : middle && at > 30 ? "middle" : "start";
  const place = middle && anchor !== "middle" ? (anchor === "end" ? 100 : 0) : at;
  return (
    <text class={className} x={formatPercent(place)} y={y} text-anchor={anchor}>
      {text}
    </text>
  );
}

function Tick({ seconds, whole, height }: { seconds: number; whole: number; height: number }) {
  const at = (seconds / Math.max(whole, 0.001)) * 100;
  return (
    <>
      <line
        class="tick"
        x1={formatPercent(at)}
        x2={formatPercent(at)}
        y1={TOP_MARGIN_PX - 4}
        y2={height - AXIS_HEIGHT_PX + 4}
      />
      <text
        class="soft"
        x={formatPercent(at)}
        y={height - 6}
        text-anchor={at === 0 ? "start" : at > 95 ? "end" : "middle"}
      >
        {seconds === 0 ? "0" : formatTick(seconds)}
      </text>
    </>
  );
}

/** Chooses at most six round positions for the time axis, in seconds from 0. */
function chooseTicks(whole: number): number[] {
  const steps = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 7200, 14_400, 28_800, 86_400];
  const step = steps.find((candidate) => whole / candidate <= 5) ?? Math.ceil(whole / 5 / 86_400) * 86_400;
  return Array.from({ length: Math.floor(whole / step) + 1 }, (_, index) => index * step);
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
