/** Stores a lane's progress on disk, so that a run that takes hours can be stopped and resumed. */
import { createHash } from "node:crypto";
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import type { SeriesMode, Outcome, CrashPoint, KillSeries } from "./explore";

type Line = { readonly mover: string } | { readonly relay: KillSeries } | { readonly outcome: Outcome };

export class ProgressLog {
  readonly relays: KillSeries[] = [];
  readonly outcomes: Outcome[] = [];

  private constructor(private readonly file: string) {}

  /**
   * Starts an empty progress log.
   * @param mover path of the program under test, whose hash is recorded so that a resume can detect a different build
   */
  static begin(file: string, mover: string): ProgressLog {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, formatLine({ mover: hashFile(mover) }));
    return new ProgressLog(file);
  }

  /**
   * Loads the progress of an earlier run, or starts an empty log if that run never reached this shard.
   * @throws Error if the file is not a progress log, or if another version of the program was tried
   */
  static resume(file: string, mover: string): ProgressLog {
    if (!existsSync(file)) return ProgressLog.begin(file, mover);
    const lines = readFileSync(file, "utf8").trim().split("\n");
    const tried = new ProgressLog(file);
    const [first, ...rest] = lines.map((line) => JSON.parse(line) as Line);
    if (!first || !("mover" in first))
      throw new Error(`${file}: its first line does not say what was tried. Leave out --resume.`);
    if (first.mover !== hashFile(mover))
      throw new Error(
        `${file}: the earlier run tested a different build, SHA-256 ${first.mover}. Leave out --resume.`,
      );
    for (const line of rest) {
      if ("relay" in line) tried.relays.push(line.relay);
      if ("outcome" in line) tried.outcomes.push(line.outcome);
    }
    return tried;
  }

  hasKillSeries(direction: string, mode: SeriesMode): boolean {
    return this.relays.some((relay) => relay.direction === direction && relay.mode === mode);
  }

  hasTriedCrashPoint({ direction, at, recovery }: CrashPoint): boolean {
    return this.outcomes.some(
      (outcome) => outcome.direction === direction.name && outcome.at === at && outcome.recovery === recovery,
    );
  }

  addKillSeries(relay: KillSeries): void {
    this.relays.push(relay);
    appendFileSync(this.file, formatLine({ relay }));
  }

  addOutcome(outcome: Outcome): void {
    this.outcomes.push(outcome);
    appendFileSync(this.file, formatLine({ outcome }));
  }
}

function formatLine(line: Line): string {
  return `${JSON.stringify(line)}\n`;
}

function hashFile(file: string): string {
  return createHash("sha256").update(readFileSync(file)).digest("hex");
}
