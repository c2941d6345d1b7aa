/**
 * Prints the path of the program in linearizability-checker/, and builds it first if need be. Only one test of the release
 * tier needs it.
 */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { runMain } from "../setup.mjs";
import { requireGo } from "./go.mjs";
import { CHECKOUT, getCacheDir } from "./paths.mjs";
import { createDirectoryAtomically, runLogged } from "./steps.mjs";

const NAME = "linearizability-checker";

await runMain(async () => {
  const sources = join(CHECKOUT, "scripts/setup", NAME);
  const hash = createHash("sha256");
  for (const file of readdirSync(sources).sort()) hash.update(readFileSync(join(sources, file)));
  const built = join(getCacheDir(), `${NAME}-${hash.digest("hex").slice(0, 12)}`);
  if (!existsSync(built))
    await createDirectoryAtomically(built, async (directory) => {
      // go.sum pins the checksum of Porcupine.
      await runLogged(requireGo(), ["build", "-buildvcs=false", "-o", join(directory, NAME), "."], {
        cwd: sources,
        env: { ...process.env, GOFLAGS: "-mod=readonly" },
        title: "compiling the linearizability checker",
        remedy: "It needs Go 1.27 and a Go module proxy (see GOPROXY).",
      });
    });
  console.log(join(built, NAME));
});
