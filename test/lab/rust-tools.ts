/** Gives a lab host the coreutils and the sudo of Ubuntu 26.04, which are uutils and sudo-rs. The rest stays Debian's. */
import { chmodSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { ensureRustTool } from "./assets";
import type { Disk } from "./disk";

export async function installRustTools(disk: Disk): Promise<void> {
  const uutils = await ensureRustTool("uutils");
  disk.mountReadOnly("/usr/lib/uutils", uutils);
  for (const name of readdirSync(uutils)) disk.createSymlink(`/usr/bin/${name}`, `../lib/uutils/${name}`);
  disk.write("/usr/bin/sudo", readFileSync(join(await ensureRustTool("sudo-rs"), "sudo")));
  chmodSync(disk.resolvePath("/usr/bin/sudo"), 0o4755);
}
