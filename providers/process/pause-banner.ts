/**
 * Shows `WRITES PAUSED` on the terminal's last line, which Pulumi's table leaves empty. The table's own column for
 * progress begins beyond the 80th, and in an update it lists the changed inputs first.
 *
 * A shell passes the text on, because a terminal can block its writers, or stop those in the background (`stty tostop`),
 * and the provider must keep running during a pause. That shell also erases the line if the provider is killed.
 */
import { spawn } from "node:child_process";
import { formatTimeOfDay } from "../../core/migration/session/progress";
import { findEngineProcess } from "./engine-process";
import { openEngineTerminal } from "./wrap";

/** Pulumi overwrites the line when its table grows or scrolls. */
const REDRAW_INTERVAL_MS = 500;
/** With these, Pulumi prints whole lines one after the other, which the terminal wraps. */
const SCROLLING_OUTPUT_FLAG = /^(--non-interactive|--diff|--json|-j)(=true)?$/;

export class PauseBanner {
  private readonly pausedResources = new Set<string | undefined>();
  private hide: (() => void) | undefined;

  private constructor(private readonly terminal: number) {}

  /** @returns undefined unless the engine draws its table on a terminal */
  static open(): PauseBanner | undefined {
    if (findEngineProcess()?.argv.some((arg) => SCROLLING_OUTPUT_FLAG.test(arg))) return undefined;
    const terminal = openEngineTerminal();
    return terminal === undefined ? undefined : new PauseBanner(terminal);
  }

  /** The banner is shown while any resource has paused writes. */
  setPaused(urn: string | undefined, isPaused: boolean): void {
    if (isPaused) this.pausedResources.add(urn);
    else this.pausedResources.delete(urn);
    if (this.pausedResources.size > 0) {
      this.hide ??= showBanner(this.terminal);
      return;
    }
    this.hide?.();
    this.hide = undefined;
  }
}

/** @returns a function that erases the banner */
function showBanner(terminal: number): () => void {
  const script = 'trap "" TTOU; cat; printf %s "$1"';
  const shell = spawn("sh", ["-c", script, "sh", toLastLine("")], { stdio: ["pipe", terminal, "ignore"] });
  // A closed terminal must not fail the move.
  for (const emitter of [shell, shell.stdin]) emitter?.on("error", () => undefined);
  const banner = toLastLine(`\x1b[7m WRITES PAUSED since ${formatTimeOfDay()} \x1b[27m`);
  const draw = () => shell.stdin?.write(banner);
  draw();
  const timer = setInterval(draw, REDRAW_INTERVAL_MS).unref();
  return () => {
    clearInterval(timer);
    shell.stdin?.end();
  };
}

/** Saves the cursor, replaces the last line of the screen, and restores the cursor. */
function toLastLine(text: string): string {
  return `\x1b7\x1b[999;1H${text}\x1b[K\x1b8`;
}
