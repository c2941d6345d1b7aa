/** Prints the path of the program in sdk-generator/, and builds it first if need be. Only one test needs it. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { runMain } from "../setup.mjs";
import { buildGoPrograms, readCliDependencies, requireGo } from "./go.mjs";
import { getBuiltPulumiDir, getCacheDir, CHECKOUT, PULUMI_VERSION } from "./paths.mjs";
import { createDirectoryAtomically } from "./steps.mjs";

await runMain(async () => {
  const name = "sdk-generator";
  const built = join(getCacheDir(), `${name}-${PULUMI_VERSION}-3`);
  if (!existsSync(built))
    await createDirectoryAtomically(built, (directory) =>
      buildGoPrograms(requireGo(), directory, {
        name,
        version: PULUMI_VERSION,
        packages: { "github.com/pulumi/pulumi/pkg/v3/codegen/schema": PULUMI_VERSION },
        libraries: readCliDependencies(getBuiltPulumiDir(), { withPulumi: true }),
        main: join(CHECKOUT, "scripts/setup", name, "main.go"),
      }),
    );
  console.log(join(built, "bin", name));
});
