/**
 * `npm run chaos -- mutants`: inserts bugs on purpose, one at a time. The model tests have to find each of them, and
 * so has the explorer on a lab, unless it `escapesSamples`. With `--model`, no lab is used.
 *
 * Each mutant is a copy of this checkout, which is removed afterwards. The checkout itself is never changed. The
 * command exits with 0 if every mutant was caught.
 */
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { spawn, spawnSync } from "node:child_process";
import { checkout } from "../lab/layout";
import { MUTANTS, type Mutant } from "./bugs";
import { FOUND } from "./finding";

/** Not copied, because it is not under test or is rebuilt automatically. */
const LEFT_OUT = new Set(["node_modules", ".git", ".lab", "dist"]);

async function main(args: readonly string[]): Promise<void> {
  let caught = 0;
  for (const mutant of MUTANTS) {
    console.log(`\n== ${mutant.name}`);
    const copy = mkdtempSync(join(tmpdir(), "mutant-"));
    try {
      apply(mutant, copy);
      checkTypes(copy);
      const needsLab = !mutant.escapesSamples && !args.includes("--model");
      const found = failsModelTests(copy) && (!needsLab || (await explore(copy, args)));
      if (found) caught++;
      console.log(found ? "== caught" : "== NOT CAUGHT");
    } finally {
      rmSync(copy, { recursive: true, force: true });
    }
  }
  console.log(`\n${caught} of ${MUTANTS.length} mutants caught`);
  if (caught < MUTANTS.length) process.exitCode = 1;
}

function apply({ file, text, instead }: Mutant, copy: string): void {
  const from = checkout();
  cpSync(from, copy, {
    recursive: true,
    filter: (path) => !LEFT_OUT.has(relative(from, path).split("/")[0] ?? ""),
  });
  symlinkSync(join(from, "node_modules"), join(copy, "node_modules"));
  const before = readFileSync(join(copy, file), "utf8");
  if (before.split(text).length !== 2)
    throw new Error(`${file} does not contain this exactly once:\n${text}`);
  writeFileSync(
    join(copy, file),
    before.replace(text, () => instead),
  );
}

/** A mutant that no longer fits the code would crash, and count as caught without having tested anything. */
function checkTypes(copy: string): void {
  const { status } = spawnSync("npm", ["run", "--silent", "types"], { cwd: copy, stdio: "inherit" });
  if (status !== 0) throw new Error("This mutant does not compile. Correct it in test/chaos/bugs.ts.");
}

/** Only a broken expectation counts. A test that crashes or runs out of time has shown nothing. */
function failsModelTests(copy: string): boolean {
  const jest = ["jest", "--selectProjects", "unit", "--testPathPatterns", "unit/model/", "--json"];
  const output = join(copy, "model.json");
  spawnSync("npx", [...jest, "--outputFile", output], { cwd: copy, stdio: "ignore" });
  const { testResults } = JSON.parse(readFileSync(output, "utf8")) as FormattedTestResults;
  const tests = testResults.flatMap(({ assertionResults }) => assertionResults);
  const failed = tests.filter(({ failureMessages }) =>
    failureMessages?.some((one) => one.includes("toEqual")),
  );
  console.log(`${failed.length} of ${tests.length} model tests find it`);
  console.log(failed[0]?.failureMessages?.[0]?.split("\n    at ")[0] ?? "");
  return failed.length > 0;
}

interface FormattedTestResults {
  readonly testResults: readonly { readonly assertionResults: readonly { failureMessages?: string[] }[] }[];
}

/** @returns whether the explorer found something wrong; it prints what */
function explore(copy: string, args: readonly string[]): Promise<boolean> {
  // With this seed, no kill of a live move shows the first mutant.
  const what = ["--scenario", "snapshot", "--only", "up"];
  const only = [...what, "--points", "0", "--seed", "1", "--lanes", "1", "--bail", ...args];
  const child = spawn(process.execPath, ["--import", "tsx", join(copy, "test/chaos/main.ts"), ...only], {
    cwd: copy,
    stdio: ["ignore", "inherit", "inherit"],
  });
  return new Promise((resolve, reject) => {
    child.on("error", reject);
    child.on("close", (code) => resolve(code === FOUND));
  });
}

main(process.argv.slice(2)).catch((error: unknown) => {
  console.error(error);
  process.exitCode = 1;
});
