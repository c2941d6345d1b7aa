/** Prints the directory of a Java 8, for the one test that needs it. Debian 12 has none, so it comes from conda-forge. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { runMain } from "./setup.mjs";
import { getCacheDir, findExecutable } from "./setup/paths.mjs";
import { runLogged, SetupError } from "./setup/steps.mjs";

await runMain(async () => {
  const home = process.env.JAVA8_HOME ?? join(getCacheDir(), "java-8");
  if (!existsSync(join(home, "bin/java"))) {
    if (process.env.JAVA8_HOME || !findExecutable("micromamba"))
      throw new SetupError(
        "There is no Java 8. Set JAVA8_HOME to one, or install micromamba, which fetches it.",
      );
    const args = ["create", "--yes", "--prefix", home, "--channel", "conda-forge", "openjdk=8"];
    await runLogged("micromamba", args, {
      title: "fetching Java 8",
      remedy: "It needs conda-forge, or JAVA8_HOME.",
    });
  }
  console.log(home);
});
