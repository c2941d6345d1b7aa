/**
 * `npm run shellcheck`: checks the shell scripts of this repository, and the shell text in core/ and stacks/, which runs
 * on the users' hosts. A finding in such a text is printed under the line of TypeScript that uses the text.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { asProgram, setUp } from "./setup.mjs";
import { shellcheck } from "./setup/debian.mjs";
import { CHECKOUT } from "./setup/paths.mjs";
import { alone } from "./setup/steps.mjs";

await asProgram(async () => {
  await setUp("unit");
  // The lab's set-up uses apt too.
  const program = await alone("lab", shellcheck);
  // It needs node_modules.
  const { shellTexts } = await import("./shell/texts.mjs");

  process.chdir(CHECKOUT);
  const listed = execFileSync("git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
  const files = String(listed).split("\0").filter(existsSync);
  const scripts = files.filter(
    (file) => file.endsWith(".sh") || /^#!.*sh\n/.test(readFileSync(file, "utf8")),
  );
  const uses = shellTexts(files.filter((file) => /^(core|stacks)\/.*\.ts$/.test(file)));
  const texts = uses.filter(({ text }) => text !== undefined);

  const folder = mkdtempSync(join(tmpdir(), "shellcheck-"));
  try {
    copyFileSync(".shellcheckrc", join(folder, ".shellcheckrc"));
    const written = texts.map(({ place, text }, at) => {
      const file = join(folder, `${at}.sh`);
      writeFileSync(file, text.startsWith("#!") ? text : `#!/bin/sh\n${text}`);
      return [file, place];
    });
    const places = new Map(written);
    const { status, stdout, stderr } = spawnSync(program, [...scripts, ...places.keys()], {
      encoding: "utf8",
    });
    const findings = stdout.replace(/^In (\S+) line (\d+):$/gm, (all, file, line) =>
      places.has(file) ? `In the text used at ${places.get(file)}, its line ${line}:` : all,
    );
    const handedIn = `${uses.length - texts.length} more are handed in, such as users' commands`;
    console.log(
      `${findings}${stderr}shellcheck: ${scripts.length} scripts and ${texts.length} texts (${handedIn})`,
    );
    process.exitCode = status ?? 1;
  } finally {
    rmSync(folder, { recursive: true });
  }
});
