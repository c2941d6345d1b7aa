/**
 * Prints each result as it comes, and the time at which each tier was through. The end repeats what failed and why, and
 * its last line is `N passed, N failed`. With a ledger, the end lists every part with its commit, also those of earlier runs.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { TIERS } from "./parts.mjs";

/** How many lines are printed of each failed test, and of the end of a log that has none. */
const REASON_LINES = 14;
const TAIL_LINES = 40;
/** More failures of one part mostly follow from the first. */
const REASONS = 5;

export class Report {
  #began = Date.now();
  #folder = mkdtempSync(join(tmpdir(), "pulumi-zookeeper-tests-"));
  #results = new Map();
  /** The line of each tier that is through. */
  #through = new Map();
  #onResult = () => undefined;
  #parts;
  #keepLogs;

  #ledger;

  /**
   * @param {import("./parts.mjs").Part[]} parts
   * @param {{ keepLogs: boolean, ledger?: import("./ledger.mjs").Ledger }} options
   */
  constructor(parts, { keepLogs, ledger }) {
    this.#parts = parts;
    this.#keepLogs = keepLogs;
    this.#ledger = ledger;
    console.log(`${parts.length} parts. Their logs are in ${this.#folder}`);
    for (const part of parts) {
      const earlier = ledger?.findReusable(part);
      if (earlier) this.#results.set(part, earlier);
    }
    if (this.#results.size > 0)
      console.log(
        `Resuming: ${this.#results.size} have passed before, and are skipped. --fresh runs them all.`,
      );
    this.#noteFinishedTiers();
  }

  hasResult(part) {
    return this.#results.has(part);
  }

  logOf({ name }) {
    return join(this.#folder, `${name}.log`);
  }

  /** @param {{ ms: number, fault?: string }} result */
  add(part, result) {
    this.#results.set(part, result);
    this.#ledger?.record(part, result);
    console.log(this.#lineOf(part));
    if (result.fault) console.log(this.#reasonOf(part));
    else if (!this.#keepLogs) rmSync(this.logOf(part));
    this.#noteFinishedTiers();
    this.#onResult();
  }

  #noteFinishedTiers() {
    for (const [tier, command] of Object.entries(TIERS)) {
      const own = this.#parts.filter((one) => one.tier === tier);
      if (!own.every((one) => this.#results.has(one))) break;
      if (own.length === 0 || this.#through.has(tier)) continue;
      this.#through.set(tier, `== through after ${clock(Date.now() - this.#began)}: ${command}`);
      console.log(this.#through.get(tier));
    }
  }

  /** Whether a part that runs in this way has failed. */
  hasFailed(runs) {
    return [...this.#results].some(([part, { fault }]) => fault && part.runs === runs);
  }

  /** Resolves when all tiers before this one are through. Only one caller may wait. */
  throughBefore(tier) {
    const tiers = Object.keys(TIERS);
    const before = tiers.slice(0, Math.max(0, tiers.indexOf(tier)));
    return new Promise((resolve) => {
      this.#onResult = () => before.every((one) => this.#through.has(one)) && resolve(undefined);
      this.#onResult();
    });
  }

  /**
   * @param {string} [stoppedBecause] why some parts have no result
   * @returns whether all parts passed
   */
  end(stoppedBecause) {
    const failed = this.#parts.filter((part) => this.#results.get(part)?.fault);
    const left = this.#parts.filter((part) => !this.#results.has(part));
    console.log("");
    const passed = this.#parts.filter((part) => !failed.includes(part) && !left.includes(part));
    if (this.#ledger) for (const part of passed) console.log(this.#lineOf(part));
    for (const part of failed) console.log(`${this.#lineOf(part)}\n${this.#reasonOf(part)}`);
    for (const line of this.#through.values()) console.log(line);
    if (left.length > 0)
      console.log(`No result, since ${stoppedBecause}: ${left.map(({ name }) => name).join(", ")}`);
    if (this.#parts.some((part) => existsSync(this.logOf(part)))) console.log(`Logs: ${this.#folder}`);
    else rmSync(this.#folder, { recursive: true });
    if (this.#ledger) console.log(this.#ledger.summarize(passed));
    // A run that was cut short must not read as if all were well.
    const failures = failed.length || left.length;
    console.log(`${passed.length} passed, ${failures} failed`);
    return failures === 0;
  }

  #lineOf(part) {
    const { ms, fault } = this.#results.get(part);
    const origin = this.#ledger ? `${this.#ledger.describe(part)}   ` : "";
    return `${fault ? "FAILED" : "passed"}  ${part.name.padEnd(30)} ${clock(ms)}   ${origin}${part.command}`;
  }

  #reasonOf(part) {
    const log = readFileSync(this.logOf(part), "utf8");
    const linesOf = (text) => text.split("\n").filter((line) => line.trim() !== "");
    const tests = log.split(/^(?= {2}● (?!Console))/m).slice(1, 1 + REASONS);
    const reasons = tests.flatMap((text) => linesOf(text).slice(0, REASON_LINES));
    const kept = linesOf(log).filter((line) => line.includes("logs and journals are kept in"));
    const lines = [...(tests.length > 0 ? reasons : linesOf(log).slice(-TAIL_LINES)), ...kept];
    lines.push(`${this.#results.get(part).fault}. All of its output: ${this.logOf(part)}`);
    return lines.map((line) => `        ${line}`).join("\n");
  }
}

/** ` 3 min 07 s` */
function clock(ms) {
  const seconds = Math.round(ms / 1000);
  return `${String(Math.floor(seconds / 60)).padStart(2)} min ${String(seconds % 60).padStart(2, "0")} s`;
}
