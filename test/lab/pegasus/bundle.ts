/** Compiles the stand-in's three programs, so that they start at once. A cutover runs the shell a dozen times. */
import { join } from "node:path";
import { bundlePrograms } from "../bundle";
import { getCheckoutDir } from "../layout";

/**
 * The bundles are inside the checkout so that they can load the native ZooKeeper client. The scripts in `bin/`
 * hard-code this path.
 */
export const PEGASUS_BUNDLE_DIR = join(getCheckoutDir(), ".lab/pegasus-stand-in");

/** Compiles `meta.cjs`, `replica.cjs` and `shell.cjs` into {@link PEGASUS_BUNDLE_DIR}. */
export async function bundlePegasus(): Promise<void> {
  const programs = ["meta", "replica", "shell"].map((program) => join(__dirname, `${program}.ts`));
  await bundlePrograms(programs, PEGASUS_BUNDLE_DIR, ["zookeeper"]);
}
