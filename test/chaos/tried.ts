/** Stores a lane's progress on disk, so that a run that takes hours can be stopped and resumed. */
import { createHash } from "node:crypto";
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import type { Manner, Outcome, Point, Relay } from "./explore";

type Line = { readonly mover: string } | { readonly relay: Relay } | { readonly outcome: Outcome };

export class Tried {
  readonly relays: Relay[] = [];
  readonly outcomes: Outcome[] = [];

  private constructor(private readonly file: string) {}

  /** @param mover the program that is killed */
  static begin(file: string, mover: string): Tried {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, lineOf({ mover: sumOf(mover) }));
    return new Tried(file);
  }

  /**
   * Starts from scratch if the earlier run was stopped before it reached this shard.
   * @throws Error if the file is not ours, or if another version of the program was tried
   */
  static goOn(file: string, mover: string): Tried {
    if (!existsSync(file)) return Tried.begin(file, mover);
    const lines = readFileSync(file, "utf8").trim().split("\n");
    const tried = new Tried(file);
    const [first, ...rest] = lines.map((line) => JSON.parse(line) as Line);
    if (!first || !("mover" in first))
      throw new Error(`${file}: its first line does not say what was tried. Leave out --resume.`);
    if (first.mover !== sumOf(mover))
      throw new Error(
        `${file}: the earlier run tested a different build, SHA-256 ${first.mover}. Leave out --resume.`,
      );
    for (const line of rest) {
      if ("relay" in line) tried.relays.push(line.relay);
      if ("outcome" in line) tried.outcomes.push(line.outcome);
    }
    return tried;
  }

  hasRelay(direction: string, mode: Manner): boolean {
    return this.relays.some((relay) => relay.direction === direction && relay.mode === mode);
  }

  has({ direction, at, recovery }: Point): boolean {
    return this.outcomes.some(
      (one) => one.direction === direction.name && one.at === at && one.recovery === recovery,
    );
  }

  addRelay(relay: Relay): void {
    this.relays.push(relay);
    appendFileSync(this.file, lineOf({ relay }));
  }

  add(outcome: Outcome): void {
    this.outcomes.push(outcome);
    appendFileSync(this.file, lineOf({ outcome }));
  }
}

function lineOf(line: Line): string {
  return `${JSON.stringify(line)}\n`;
}

function sumOf(file: string): string {
  return createHash("sha256").update(readFileSync(file)).digest("hex");
}
