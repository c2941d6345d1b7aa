/** Compiles each program into one file, because a program takes more than a second to start from its sources. */
import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { must } from "./shell";

/**
 * Compiles each `NAME.ts` to `NAME.cjs` in `folder`. At run time, the packages that are left out are searched from
 * there, so the folder must be in the checkout.
 * @param leftOut flags of esbuild that say which packages to leave out
 */
export async function bundle(
  programs: readonly string[],
  folder: string,
  leftOut: readonly string[],
): Promise<void> {
  mkdirSync(folder, { recursive: true });
  const half = mkdtempSync(join(folder, "half-"));
  await must([
    require.resolve("esbuild/bin/esbuild"),
    ...programs,
    ...["--bundle", "--platform=node", "--target=node20", "--log-level=error"],
    ...leftOut,
    ...[`--outdir=${half}`, "--out-extension:.js=.cjs"],
  ]);
  // Rename the files into place, because another process may be starting from the old ones.
  for (const file of readdirSync(half)) renameSync(join(half, file), join(folder, file));
  rmSync(half, { recursive: true });
}
