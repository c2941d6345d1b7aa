/**
 * `node scripts/setup/language-host.mjs python|yaml`: finds or builds the program with which Pulumi runs that
 * language. Only one test needs these language hosts, so they are built on demand. The last line of the output must be
 * added to PATH.
 */
import { execFileSync } from "node:child_process";
import { chmodSync, copyFileSync, existsSync } from "node:fs";
import { join } from "node:path";
import { runMain } from "../setup.mjs";
import { buildGoPrograms, readCliDependencies, requireGo } from "./go.mjs";
import {
  getBuiltPulumiDir,
  getCacheDir,
  isExecutable,
  LANGUAGE_HOST_VERSION,
  findPulumiBinDir,
  YAML_HOST_VERSION,
} from "./paths.mjs";
import { createDirectoryAtomically, SetupError } from "./steps.mjs";

const SDK = "github.com/pulumi/pulumi/sdk/v3";
const HOSTS = {
  python: {
    parent: `${SDK}/python/cmd`,
    version: LANGUAGE_HOST_VERSION,
    libraries: readCliDependencies(getBuiltPulumiDir(), { withPulumi: false }),
  },
  yaml: {
    parent: "github.com/pulumi/pulumi-yaml/cmd",
    version: YAML_HOST_VERSION,
    libraries: readCliDependencies(getBuiltPulumiDir(), { withPulumi: true }),
  },
};

await runMain(async () => {
  const language = process.argv[2] ?? "";
  if (!Object.hasOwn(HOSTS, language))
    throw new SetupError(`found "${language}"; expected one of ${Object.keys(HOSTS).join(", ")}.`);
  console.log(await ensureLanguageHost(language));
});

async function ensureLanguageHost(language) {
  const name = `pulumi-language-${language}`;
  // An official Pulumi release ships all language hosts next to the CLI.
  const cliDirectory = findPulumiBinDir();
  if (cliDirectory !== undefined && isExecutable(join(cliDirectory, name))) return cliDirectory;
  const { parent, version, libraries } = HOSTS[language];
  const built = join(getCacheDir(), `${name}-${version}`);
  if (!existsSync(built)) {
    await createDirectoryAtomically(built, async (directory) => {
      await buildGoPrograms(requireGo(), directory, {
        name,
        version,
        libraries,
        packages: { [`${parent}/${name}`]: version },
      });
      if (language === "python") copyPythonExecScript(directory, name);
    });
  }
  return join(built, "bin");
}

/** Copies the `-exec` script that the Python language host needs from the Go module's source into `bin`. */
function copyPythonExecScript(directory, host) {
  const name = `${host}-exec`;
  const list = ["list", "-mod=mod", "-m", "-f", "{{.Dir}}", SDK];
  const sdk = execFileSync(requireGo(), list, { cwd: join(directory, `module-${host}`), encoding: "utf8" });
  copyFileSync(join(sdk.trim(), "python/cmd", name), join(directory, "bin", name));
  chmodSync(join(directory, "bin", name), 0o755);
}
