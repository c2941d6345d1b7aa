/** Prints a directory with Debian's MIT KDC, for a lab with Kerberos. Nothing is installed or started. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { runMain } from "./setup.mjs";
import { unpackKerberos } from "./setup/debian.mjs";
import { getLabPackagesDir } from "./setup/paths.mjs";
import { createDirectoryAtomically } from "./setup/steps.mjs";

await runMain(async () => {
  const home = join(getLabPackagesDir(), "kerberos");
  if (!existsSync(home)) await createDirectoryAtomically(home, unpackKerberos);
  console.log(home);
});
