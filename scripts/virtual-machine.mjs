/**
 * `node scripts/virtual-machine.mjs` prints the directory with the kernel, the initrd and the disk of the lab's virtual
 * machine. They are built from Debian's packages on first use, which takes a few minutes.
 */
import { existsSync, rmSync } from "node:fs";
import { delimiter, join } from "node:path";
import { runMain } from "./setup.mjs";
import { ensureOptionalPackages, findDebianMirror } from "./setup/debian.mjs";
import { CHECKOUT, getCacheDir, HOST_PATH } from "./setup/paths.mjs";
import { createDirectoryAtomically, runLogged, withSetupLock } from "./setup/steps.mjs";

const BUILD_SCRIPT = join(CHECKOUT, "scripts/setup/virtual-machine-files/build-image.sh");

await runMain(async () => {
  const image = join(getCacheDir(), "virtual-machine-1");
  await withSetupLock("virtual-machine", async () => {
    if (!existsSync(image)) await createDirectoryAtomically(image, buildImage);
  });
  console.log(image);
});

async function buildImage(directory) {
  const tools = await ensureOptionalPackages("mmdebstrap");
  await runLogged("unshare", ["--mount", "bash", BUILD_SCRIPT, directory, await findDebianMirror()], {
    title: "building the virtual machine",
    env: { ...process.env, PATH: `${join(tools, "usr/bin")}${delimiter}${HOST_PATH}` },
    remedy: "It needs root, a Debian mirror, and 2 GB in a cache that can hold extended attributes.",
  });
  rmSync(join(directory, "root"), { recursive: true });
}
