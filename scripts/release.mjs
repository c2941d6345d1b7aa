/**
 * Refuses a release that CHANGELOG.md does not describe. Called by `npm version minor` (or `patch`, or `major`), which
 * checks for a clean checkout, runs `.ci/run --all` and `npm run explore:all`, raises the version, runs this script,
 * and then commits, tags and packs.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { CHECKOUT } from "./setup/paths.mjs";

const { version } = JSON.parse(readFileSync(join(CHECKOUT, "package.json"), "utf8"));
const newest = /^## (.*)$/m.exec(readFileSync(join(CHECKOUT, "CHANGELOG.md"), "utf8"))?.[1];
if (newest !== version) {
  console.error(
    `CHANGELOG.md: found ${newest ?? "nothing"} as the newest version, expected ${version}. ` +
      "Describe the release there, undo the change to package.json and package-lock.json, and run the command again.",
  );
  process.exitCode = 1;
}
