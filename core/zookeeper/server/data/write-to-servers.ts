/**
 * Writes one stream to a data file on several servers concurrently, and removes what an interrupted attempt has left.
 */
import { createHash } from "node:crypto";
import type { Host } from "../../../host/contract";
import { defineScript } from "../../../host/script";
import { INVALID_LOG_PATTERN, type FileName } from "../../protocol/files/file-name";
import { getDataFilePath, getVersionDir } from "./data-directory";
import { tee } from "./tee";

/**
 * Writes the file, with the same owner as `version-2`.
 * @param file `folder` is the dataDir or dataLogDir in whose `version-2` the file is created
 * @returns the SHA-256 of what every host read back
 * @throws Error if they read back different contents
 */
export function writeToServers(
  hosts: readonly Host[],
  { folder, name }: { readonly folder: string; readonly name: string },
  bytes: AsyncIterable<Buffer>,
): Promise<string> {
  const findOwner = async (host: Host) =>
    (await host.run(["stat", "-L", "-c", "%u:%g", getVersionDir(folder)], { onlyReads: true })).stdout.trim();
  return writeToHosts(hosts, { path: getDataFilePath(folder, name), findOwner }, bytes);
}

/** Like {@link writeToServers}, for any path and owner. */
export async function writeToHosts(
  hosts: readonly Host[],
  { path, findOwner }: { readonly path: string; readonly findOwner: (host: Host) => Promise<string> },
  bytes: AsyncIterable<Buffer>,
): Promise<string> {
  const sums = new Set<string>();
  const hash = createHash("sha256");
  async function* hashChunks() {
    for await (const chunk of joinSmallChunks(bytes)) {
      hash.update(chunk);
      yield chunk;
    }
  }
  // A host compares what it has written with this checksum. `digest` ends a hash, so each host gets it from a copy.
  const getSha256 = () => hash.copy().digest("hex");
  await tee(
    hashChunks(),
    hosts.map((host) => async (content: AsyncIterable<Buffer>) => {
      const owner = await findOwner(host);
      const written = await host.writeStream(path, content, { mode: "0640", owner, getSha256 });
      sums.add(written.sha256);
    }),
  );
  const [sum, ...others] = sums;
  if (sum === undefined || others.length > 0) {
    throw new Error(`the hosts read back different contents: ${[...sums].join(", ")}`);
  }
  return sum;
}

/** Each write to a host costs a packet, an encryption call and a callback, whatever its size. */
const MIN_CHUNK_BYTES = 256 * 1024;

async function* joinSmallChunks(bytes: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void, void> {
  const pending: Buffer[] = [];
  let size = 0;
  for await (const chunk of bytes) {
    pending.push(chunk);
    size += chunk.length;
    if (size < MIN_CHUNK_BYTES) continue;
    yield Buffer.concat(pending.splice(0));
    size = 0;
  }
  if (size > 0) yield Buffer.concat(pending);
}

/**
 * Removes the snapshots or logs that an interrupted attempt has written. Call it only for directories that this run has
 * emptied, before their servers start.
 */
export async function removeEarlierCopy(
  hosts: readonly Host[],
  folder: string,
  kind: FileName["kind"],
): Promise<void> {
  const params = { versionDir: getVersionDir(folder), kind, keepPattern: INVALID_LOG_PATTERN };
  await Promise.all(hosts.map((host) => host.exec(removeEarlierCopyScript, params)));
}

export const removeEarlierCopyScript = defineScript<{
  versionDir: string;
  kind: string;
  keepPattern: string;
}>(__dirname, "scripts/remove-earlier-copy.sh");
