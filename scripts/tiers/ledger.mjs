/**
 * Makes the release tier resumable: records on disk which parts passed at which commit, and decides which of those results
 * still hold at HEAD. A result holds only if the part cannot read any file that has changed since, unless the operator
 * vouches for it with `--assume-unaffected`. That judgement is recorded, and shown wherever the result is used.
 *
 * @typedef {object} Entry the last result of a part
 * @property {string} command
 * @property {string} commit the commit at which the part ran
 * @property {string} endedAt in ISO 8601
 * @property {number} ms
 * @property {string} [fault] why the part failed; absent if it passed
 * @property {boolean} [hasFailedBefore] the part passed only on a retry at the same commit
 * @property {string} [assumedUpTo] the last commit for which the operator has declared it unaffected
 *
 * @typedef {object} ResumeOptions
 * @property {boolean} [fresh] forget all results
 * @property {string[]} [rerun] names of parts to run even if their result holds
 * @property {boolean} [assumeUnaffected] keep the results of the release tier's own parts although shared code has changed
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { SetupError } from "../setup/steps.mjs";
import { classifyChanges } from "./parts.mjs";

const LEDGER_FILE = ".lab/release-results.json";
const SHORT_COMMIT_LENGTH = 8;

export class Ledger {
  #checkout;
  #file;
  #head;
  /** @type {Map<string, Entry>} by the name of the part */
  #entries = new Map();
  /** Names of the parts whose earlier results are still valid at HEAD. */
  #reused = new Set();

  /**
   * Decides which results hold. Passes that `fresh` or `rerun` reject are forgotten at once, so that those parts still
   * have to run if this run is killed. Outdated passes are kept, because the operator may yet vouch for them.
   *
   * @param {string} checkout
   * @param {import("./parts.mjs").Part[]} parts
   * @param {ResumeOptions} options
   * @throws SetupError if the checkout has uncommitted changes, the ledger is damaged, or `rerun` names an unknown part
   */
  constructor(checkout, parts, { fresh = false, rerun = [], assumeUnaffected = false }) {
    this.#checkout = checkout;
    this.#file = join(checkout, LEDGER_FILE);
    refuseUnknownParts(rerun, parts);
    this.#head = this.#readCleanHead();
    const earlier = fresh ? {} : this.#loadEntries();
    for (const part of parts) {
      const entry = earlier[part.name];
      if (entry?.command !== part.command || (rerun.includes(part.name) && !entry.fault)) continue;
      this.#entries.set(part.name, entry);
      if (entry.fault || part.prepares) continue;
      const effect = this.#findEffectOfChanges(part, entry);
      const isAssumed = effect === "possible" && assumeUnaffected && part.tier === "release";
      if (isAssumed) entry.assumedUpTo = this.#head;
      if (isAssumed || effect === "none") this.#reused.add(part.name);
    }
    this.#saveEntries();
  }

  /** @returns {Entry | undefined} the earlier result of that part, if it need not run again */
  findReusable({ name }) {
    return this.#reused.has(name) ? this.#entries.get(name) : undefined;
  }

  /** Whether a commit or an edit has changed what is being tested. Running parts may create untracked files. */
  hasCheckoutChanged() {
    return this.#runGit("rev-parse", "HEAD") !== this.#head || this.#listUncommitted("no") !== "";
  }

  /** @param {{ ms: number, fault?: string }} result */
  record({ name, command }, result) {
    const last = this.#entries.get(name);
    const hasFailedBefore = !result.fault && last?.fault !== undefined && last.commit === this.#head;
    const endedAt = new Date().toISOString();
    this.#entries.set(name, { command, commit: this.#head, endedAt, ...result, hasFailedBefore });
    this.#saveEntries();
  }

  /** @returns `at 1a2b3c4d, 2026-01-31 01:10 UTC`, followed by any caveats about the part's result */
  describe({ name }) {
    const { commit, endedAt, assumedUpTo, hasFailedBefore } = this.#entries.get(name);
    return [
      `at ${shortenCommit(commit)}, ${endedAt.slice(0, 16).replace("T", " ")} UTC`,
      ...(assumedUpTo ? [`ASSUMED unaffected up to ${shortenCommit(assumedUpTo)}`] : []),
      ...(hasFailedBefore ? ["FLAKY: it failed before at this commit"] : []),
    ].join(", ");
  }

  /** @returns a line that counts how many parts passed at HEAD and how many at earlier commits */
  summarize(passedParts) {
    const passed = passedParts.map(({ name }) => this.#entries.get(name));
    const earlier = passed.filter(({ commit }) => commit !== this.#head);
    const assumed = earlier.filter(({ assumedUpTo }) => assumedUpTo);
    return [
      `HEAD is ${shortenCommit(this.#head)}: ${passed.length - earlier.length} passed at it`,
      `${earlier.length - assumed.length} before changes that they do not read`,
      `${assumed.length} before changes that are ${assumed.length > 0 ? "ASSUMED" : "assumed"} not to affect them`,
    ].join(", ");
  }

  #findEffectOfChanges(part, { commit, assumedUpTo = commit }) {
    let changed;
    try {
      changed = this.#runGit("diff", "--name-only", "--no-renames", "-z", assumedUpTo, this.#head, "--");
    } catch {
      // The commit has been rewritten and pruned, so the changes since then are unknown.
      return "certain";
    }
    return classifyChanges(part, changed.split("\0").filter(Boolean));
  }

  #readCleanHead() {
    const uncommitted = this.#listUncommitted("normal");
    if (uncommitted === "") return this.#runGit("rev-parse", "HEAD");
    throw new SetupError(
      `the release tier records its results by commit, and found uncommitted changes:\n${uncommitted}\n` +
        "Commit or remove them. To try a change first, run the command of a single part.",
    );
  }

  /** @param {"no" | "normal"} untracked whether to list untracked files */
  #listUncommitted(untracked) {
    return this.#runGit("--no-optional-locks", "status", "--porcelain", `--untracked-files=${untracked}`);
  }

  #runGit(...args) {
    return execFileSync("git", args, { cwd: this.#checkout, encoding: "utf8", stdio: "pipe" }).trimEnd();
  }

  #loadEntries() {
    if (!existsSync(this.#file)) return {};
    try {
      return JSON.parse(readFileSync(this.#file, "utf8"));
    } catch (error) {
      throw new SetupError(`${this.#file} cannot be read: ${error.message}. Start again with --fresh.`);
    }
  }

  /** Writes atomically, so that a kill or a power cut leaves either the old file or the new file. */
  #saveEntries() {
    const temporary = `${this.#file}.new`;
    mkdirSync(dirname(this.#file), { recursive: true });
    writeFileSync(temporary, `${JSON.stringify(Object.fromEntries(this.#entries), undefined, 2)}\n`, {
      flush: true,
    });
    renameSync(temporary, this.#file);
  }
}

function refuseUnknownParts(names, parts) {
  const known = parts.map(({ name }) => name);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown === undefined) return;
  throw new SetupError(
    `--rerun: found "${unknown}"; expected names of parts, with commas between them: ${known.join(", ")}`,
  );
}

function shortenCommit(commit) {
  return commit.slice(0, SHORT_COMMIT_LENGTH);
}
