/** Prints the path of the program in sdk-generator/, and builds it first if need be. Only one test needs it. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { asProgram } from "../setup.mjs";
import { goBuild, librariesOfCli, neededGo } from "./go.mjs";
import { builtPulumiDir, cacheDir, CHECKOUT, PULUMI_VERSION as version } from "./paths.mjs";
import { makeFolder } from "./steps.mjs";

await asProgram(async () => {
  const name = "sdk-generator";
  const built = join(cacheDir(), `${name}-${version}-1`);
  if (!existsSync(built))
    await makeFolder(built, (folder) =>
      goBuild(neededGo(), folder, {
        name,
        version,
        packages: { "github.com/pulumi/pulumi/pkg/v3/codegen/schema": version },
        libraries: librariesOfCli(builtPulumiDir(), { withPulumi: true }),
        main: join(CHECKOUT, "scripts/setup", name, "main.go"),
      }),
    );
  console.log(join(built, "bin", name));
});
