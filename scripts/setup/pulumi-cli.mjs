/**
 * `node scripts/setup/pulumi-cli.mjs [VERSION]`: builds another release of the Pulumi CLI from its Go module, and prints its
 * directory. One test runs on the default, so it is built on demand. To run all the examples' tests with a release,
 * set PULUMI_ZOOKEEPER_EXAMPLES_PATH to that directory.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { runMain } from "../setup.mjs";
import { buildGoPrograms, requireGo } from "./go.mjs";
import { getCacheDir } from "./paths.mjs";
import { createDirectoryAtomically, SetupError } from "./steps.mjs";

/** The newest release that is known to build. It needs Go 1.26.6. */
const NEWEST_VERSION = "3.281.0";

await runMain(async () => {
  const version = process.argv[2] ?? NEWEST_VERSION;
  if (!/^3\.\d+\.\d+$/.test(version))
    throw new SetupError(`found "${version}"; expected a release such as ${NEWEST_VERSION}.`);
  const built = join(getCacheDir(), `pulumi-cli-${version}`);
  if (!existsSync(built))
    await createDirectoryAtomically(built, (directory) =>
      buildGoPrograms(requireGo(), directory, {
        name: "pulumi",
        version,
        packages: { "github.com/pulumi/pulumi/pkg/v3/cmd/pulumi": version },
      }),
    );
  console.log(join(built, "bin"));
});
