/** Prints a folder with Debian's MIT KDC, for a lab with Kerberos. Nothing is installed or started. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { asProgram } from "./setup.mjs";
import { unpackKerberos } from "./setup/debian.mjs";
import { labPackagesDir } from "./setup/paths.mjs";
import { makeFolder } from "./setup/steps.mjs";

await asProgram(async () => {
  const home = join(labPackagesDir(), "kerberos");
  if (!existsSync(home)) await makeFolder(home, unpackKerberos);
  console.log(home);
});
