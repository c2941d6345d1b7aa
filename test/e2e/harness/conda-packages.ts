/** Locates the programs of scripts/conda-packages.mjs. */
import { join } from "node:path";
import { getCheckoutDir } from "../../lab/layout";
import { runOrThrow } from "../../lab/shell";

/** Returns the program's directory, and downloads the program on first use. */
export async function ensureCondaPackage(name: "java-8" | "openssh" | "seaweedfs"): Promise<string> {
  const script = join(getCheckoutDir(), "scripts/conda-packages.mjs");
  const output = await runOrThrow([process.execPath, script, name]);
  return output.trim().split("\n").at(-1) ?? "";
}
