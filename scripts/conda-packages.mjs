/**
 * `node scripts/conda-packages.mjs NAME` prints the directory of a program that one test needs and Debian 12 lacks. Unless
 * a variable names that directory, the program is fetched from conda-forge.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { runMain } from "./setup.mjs";
import { getCacheDir, findExecutable } from "./setup/paths.mjs";
import { runLogged, SetupError } from "./setup/steps.mjs";

const PACKAGES = {
  "java-8": { title: "Java 8", variable: "JAVA8_HOME", program: "bin/java", spec: "openjdk=8" },
  openssh: { title: "a new OpenSSH", variable: "OPENSSH_HOME", program: "bin/sshd", spec: "openssh>=9.8" },
  seaweedfs: { title: "SeaweedFS", variable: "SEAWEEDFS_HOME", program: "bin/weed", spec: "seaweedfs=4.18" },
};

await runMain(async () => {
  const name = process.argv[2] ?? "";
  if (!Object.hasOwn(PACKAGES, name))
    throw new SetupError(`found "${name}"; expected ${Object.keys(PACKAGES).join(" or ")}.`);
  const { title, variable, program, spec } = PACKAGES[name];
  const home = process.env[variable] ?? join(getCacheDir(), name);
  if (!existsSync(join(home, program))) {
    if (process.env[variable] || !findExecutable("micromamba"))
      throw new SetupError(
        `Found no ${program} of ${title}. Set ${variable} to a directory that contains ${program}, or leave it unset and install micromamba, which fetches ${title}.`,
      );
    const args = ["create", "--yes", "--prefix", home, "--channel", "conda-forge", spec];
    await runLogged("micromamba", args, {
      title: `fetching ${title}`,
      remedy: `It needs conda-forge, or ${variable}.`,
    });
  }
  console.log(home);
});
