/** Writes one stream to a data file on several servers concurrently. The file gets the same owner as `version-2`. */
import type { Host } from "../../../host/contract";
import { tee } from "./tee";
import { getDataFilePath, getVersionDir } from "./data-directory";

/**
 * @param file `folder` is the dataDir or dataLogDir in whose `version-2` the file is created
 * @returns the SHA-256 of what every host read back
 * @throws Error if they read back different contents
 */
export async function writeToServers(
  hosts: readonly Host[],
  { folder, name }: { readonly folder: string; readonly name: string },
  bytes: AsyncIterable<Buffer>,
): Promise<string> {
  const sums = new Set<string>();
  await tee(
    bytes,
    hosts.map((host) => async (content: AsyncIterable<Buffer>) => {
      const owner = (await host.run(["stat", "-L", "-c", "%u:%g", getVersionDir(folder)])).stdout.trim();
      const written = await host.writeStream(getDataFilePath(folder, name), content, { mode: "0640", owner });
      sums.add(written.sha256);
    }),
  );
  const [sum, ...others] = sums;
  if (sum === undefined || others.length > 0) {
    throw new Error(`the hosts read back different contents: ${[...sums].join(", ")}`);
  }
  return sum;
}
