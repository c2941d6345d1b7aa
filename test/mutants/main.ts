/**
 * `npm run mutants -- [--quick] [WORD…]`: inserts the bugs of `mutant-list.ts` one at a time, and checks that each is caught
 * by the tests that it names. Words select the mutants whose name or file contains one of them. `--quick` skips the type
 * checks and the run without mutants, so use it only for tests that have just passed.
 *
 * Mutants are inserted into a temporary copy, so the checkout is never changed. The exit code is 0 if all were caught.
 */
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { stripVTControlCharacters } from "node:util";
import { getCheckoutDir } from "../lab/layout";
import { MUTANTS, type Mutant } from "./mutant-list";

/** Top-level entries of the checkout that are left out of the copy, because they are not under test or are rebuilt. */
const NOT_COPIED = new Set(["node_modules", ".git", ".lab", "dist"]);
const QUICK_OPTION = "--quick";
const MAX_MESSAGE_LINES = 8;

interface TestResult {
  readonly fullName: string;
  readonly status: string;
  readonly failureMessages: readonly string[];
}

/** The part of Jest's `--json` output that is used here. */
interface JestOutput {
  readonly success: boolean;
  readonly testResults: readonly { readonly message: string; readonly assertionResults: TestResult[] }[];
}

function main(args: readonly string[]): boolean {
  const words = args.filter((arg) => arg !== QUICK_OPTION);
  const unknown = words.find((word) => !MUTANTS.some((mutant) => matchesWord(mutant, word)));
  if (unknown !== undefined) {
    console.error(`No mutant has "${unknown}" in its name or file. See test/mutants/mutant-list.ts.`);
    return false;
  }
  const mutants = MUTANTS.filter(
    (mutant) => words.length === 0 || words.some((word) => matchesWord(mutant, word)),
  );
  const copy = mkdtempSync(join(tmpdir(), "mutants-"));
  try {
    copyCheckout(copy);
    if (!args.includes(QUICK_OPTION) && !passesWithoutMutants(copy, mutants)) return false;
    const survivors = mutants.filter((mutant) => !applyMutantAndCheckCaught(copy, mutant, args));
    console.log(`\n${mutants.length - survivors.length} of ${mutants.length} mutants caught`);
    for (const { name } of survivors) console.log(`NOT CAUGHT: ${name}`);
    return survivors.length === 0;
  } finally {
    rmSync(copy, { recursive: true, force: true });
  }
}

function matchesWord({ name, file }: Mutant, word: string): boolean {
  return name.includes(word) || file.includes(word);
}

function copyCheckout(copy: string): void {
  const root = getCheckoutDir();
  cpSync(root, copy, { recursive: true, filter: (path) => !NOT_COPIED.has(relative(root, path)) });
  symlinkSync(join(root, "node_modules"), join(copy, "node_modules"));
}

/** Runs the tests on unmodified code first, because a test that already fails would seem to catch every mutant. */
function passesWithoutMutants(copy: string, mutants: readonly Mutant[]): boolean {
  const files = new Set(mutants.map(({ caughtBy }) => caughtBy));
  return [...files].every((file) => {
    const titles = mutants.filter(({ caughtBy }) => caughtBy === file).map(({ title }) => title);
    const { success, testResults } = runTests(copy, file, titles);
    if (!success)
      console.error(`${file} fails without a mutant:`, ...testResults.map(({ message }) => message));
    return success;
  });
}

/** @returns whether the mutant was caught. A mutant that no longer matches the source counts as not caught. */
function applyMutantAndCheckCaught(copy: string, mutant: Mutant, args: readonly string[]): boolean {
  console.log(`\n== ${mutant.name}`);
  const path = join(copy, mutant.file);
  const original = readFileSync(path, "utf8");
  const pieces = original.split(mutant.text);
  if (pieces.length !== 2) {
    console.log(`${mutant.file} has this text ${pieces.length - 1} times instead of once:\n${mutant.text}`);
    return false;
  }
  writeFileSync(path, pieces.join(mutant.instead));
  try {
    const needsTypeCheck = !args.includes(QUICK_OPTION) && !/\.(sh|py)$/.test(mutant.file);
    return (!needsTypeCheck || passesTypeCheck(copy)) && failsTestAssertion(copy, mutant);
  } finally {
    writeFileSync(path, original);
  }
}

/** Type-checks the mutated copy, because a mutant that uses a stale name would fail any test merely by crashing. */
function passesTypeCheck(copy: string): boolean {
  const args = ["run", "--silent", "types", "--", "--incremental"];
  const { status } = spawnSync("npm", args, { cwd: copy, stdio: "inherit" });
  if (status !== 0) console.log("This mutant does not compile. Correct it in test/mutants/mutant-list.ts.");
  return status === 0;
}

/** Only a failed `expect` counts. A test that crashes or times out does not show that the behaviour is checked. */
function failsTestAssertion(copy: string, { caughtBy, title }: Mutant): boolean {
  const tests = runTests(copy, caughtBy, [title])
    .testResults.flatMap(({ assertionResults }) => assertionResults)
    .filter(({ status }) => status !== "pending");
  const failed = tests.filter(({ status }) => status === "failed");
  const catching = failed.filter((test) => /\bexpect\(.*\)\./.test(formatFailure(test)));
  console.log(
    `${caughtBy}: ${failed.length} of ${tests.length} tests fail, ${catching.length} in an expectation`,
  );
  const example = catching[0] ?? failed[0];
  if (example) console.log(`${example.fullName}\n${formatFailure(example)}`.replace(/^/gm, "    "));
  return catching.length > 0;
}

function formatFailure({ failureMessages: [message = ""] }: TestResult): string {
  const [withoutStack = ""] = stripVTControlCharacters(message).split("\n    at ");
  return withoutStack.split("\n").filter(Boolean).slice(0, MAX_MESSAGE_LINES).join("\n");
}

/** Runs the tests of `file` whose names contain one of `titles`. An undefined title selects all of them. */
function runTests(copy: string, file: string, titles: readonly Mutant["title"][]): JestOutput {
  const pattern = titles.map((title = "") => `(${RegExp.escape(title)})`).join("|");
  const output = join(copy, "jest-output.json");
  rmSync(output, { force: true });
  // Keep Jest's cache inside the copy. It is keyed by path, so a shared cache would fill up with entries for deleted
  // copies.
  const options = ["--runInBand", "--forceExit", "--cacheDirectory", join(copy, ".jest-cache")];
  const args = [...options, "--json", "--outputFile", output, "-t", pattern, "--runTestsByPath", file];
  spawnSync(process.execPath, ["node_modules/jest/bin/jest.js", ...args], { cwd: copy, stdio: "ignore" });
  return JSON.parse(readFileSync(output, "utf8")) as JestOutput;
}

process.exitCode = main(process.argv.slice(2)) ? 0 : 1;
