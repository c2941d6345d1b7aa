/**
 * `node scripts/setup/language-host.mjs go|python|yaml`: finds or builds the program with which Pulumi runs that
 * language. Only one test needs these, so they are made when it runs. The last line of the output must be added to PATH.
 */
import { execFileSync } from "node:child_process";
import { chmodSync, copyFileSync, existsSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { asProgram } from "../setup.mjs";
import { goBuild, librariesOfCli, neededGo } from "./go.mjs";
import {
  builtPulumiDir,
  cacheDir,
  isExecutable,
  LANGUAGE_HOST_VERSION,
  pulumiBinDir,
  YAML_HOST_VERSION,
} from "./paths.mjs";
import { makeFolder, SetupStop } from "./steps.mjs";

const SDK = "github.com/pulumi/pulumi/sdk/v3";
const HOSTS = {
  // The last release that every module proxy has.
  go: { parent: `${SDK}/go`, version: "3.60.0" },
  python: {
    parent: `${SDK}/python/cmd`,
    version: LANGUAGE_HOST_VERSION,
    libraries: librariesOfCli(builtPulumiDir(), { withPulumi: false }),
  },
  yaml: {
    parent: "github.com/pulumi/pulumi-yaml/cmd",
    version: YAML_HOST_VERSION,
    libraries: librariesOfCli(builtPulumiDir(), { withPulumi: true }),
  },
};

await asProgram(async () => {
  const language = process.argv[2] ?? "";
  if (!Object.hasOwn(HOSTS, language))
    throw new SetupStop(`found "${language}"; expected one of ${Object.keys(HOSTS).join(", ")}.`);
  const compiler = language === "go" ? [dirname(neededGo())] : [];
  console.log([await folderOfHost(language), ...compiler].join(delimiter));
});

async function folderOfHost(language) {
  const name = `pulumi-language-${language}`;
  // The vendor's CLI includes all of them.
  const beside = pulumiBinDir();
  if (beside !== undefined && isExecutable(join(beside, name))) return beside;
  const { parent, version, libraries } = HOSTS[language];
  const built = join(cacheDir(), `${name}-${version}`);
  if (!existsSync(built)) {
    await makeFolder(built, async (folder) => {
      await goBuild(neededGo(), folder, {
        name,
        version,
        libraries,
        packages: { [`${parent}/${name}`]: version },
      });
      if (language === "python") copyPythonStarter(folder, name);
    });
  }
  return join(built, "bin");
}

/** The Python language host starts this script, which is next to the host's source. */
function copyPythonStarter(folder, host) {
  const name = `${host}-exec`;
  const list = ["list", "-mod=mod", "-m", "-f", "{{.Dir}}", SDK];
  const sdk = execFileSync(neededGo(), list, { cwd: join(folder, `module-${host}`), encoding: "utf8" });
  copyFileSync(join(sdk.trim(), "python/cmd", name), join(folder, "bin", name));
  chmodSync(join(folder, "bin", name), 0o755);
}
