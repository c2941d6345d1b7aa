/** `npm run shellcheck`: checks the shell scripts of this repository, including those that run on the users' hosts. */
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { runMain, setUp } from "./setup.mjs";
import { ensureShellcheck } from "./setup/debian.mjs";
import { CHECKOUT } from "./setup/paths.mjs";

await runMain(async () => {
  await setUp("unit");
  const program = await ensureShellcheck();

  process.chdir(CHECKOUT);
  const listed = execFileSync("git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
  const files = String(listed).split("\0").filter(existsSync);
  const scripts = files.filter(
    (file) => file.endsWith(".sh") || /^#!.*sh\n/.test(readFileSync(file, "utf8")),
  );
  const { status } = spawnSync(program, scripts, { stdio: "inherit" });
  console.log(`shellcheck: ${scripts.length} scripts`);
  process.exitCode = status ?? 1;
});
