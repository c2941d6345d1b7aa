/** Whether a file or a directory exists at that path. */
import type { Host } from "./contract";

export async function pathExists(host: Host, path: string): Promise<boolean> {
  const { code } = await host.run(["test", "-e", path], { accept: [0, 1], onlyReads: true });
  return code === 0;
}
