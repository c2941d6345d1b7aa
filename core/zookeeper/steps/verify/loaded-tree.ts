/**
 * Compares the tree that a server has loaded with the expected tree. The digest comes from one of three places:
 *
 * - Servers from 3.6 on log the digest when they load (`FileTxnSnapLog`).
 * - Some other servers write the loaded tree as a new snapshot before they serve, for example leaders before 3.4.6 and
 *   from 3.5 on (`ZooKeeperServer.loadData`). The digest is then computed from that file, ACLs included.
 * - Otherwise, as with 3.4.14, the tree is read from the leader (`served-tree.ts`). The other servers have exactly the
 *   same files, so only their number of znodes is compared.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import type { Ensemble, Server } from "../../server/ensemble";
import { showZxid, zxidOf } from "../../protocol/files/file-name";
import { describeSnapshot } from "../../protocol/files/refit-snapshot";
import type { TreeSums } from "../../protocol/files/replayed-tree";
import { unpacked } from "../../protocol/files/unpack";
import type { ExpectedTree } from "./expected-tree";
import { listFiles, dataFilePath } from "../../server/data/data-directory";
import { readLeader } from "../../relay/served-tree";
import { defineScript } from "../../../host/script";

/** A server may create this many znodes for itself when it starts, such as /zookeeper/config in 3.5 and later. */
const OWN_NODES = 2;

export interface Expected extends ExpectedTree {
  /**
   * Whether clients have written since the servers loaded the tree. If so, only the initially loaded state is compared.
   * @default false
   */
  readonly hasChanged?: boolean;
}

/** Compares the number of znodes and the zxid in the server's answer to `srvr`. */
export async function compareAnswer(
  server: Server,
  expected: Expected,
): Promise<{ readonly isServing: boolean; readonly problems: readonly Problem[] }> {
  const answer = await server.status();
  const differs = (found: string, wanted: string) => check(server.name, found, wanted);
  if (answer.kind !== "serving") {
    return { isServing: false, problems: [differs(`no answer (${answer.kind})`, "a serving server")] };
  }
  const more = answer.nodeCount - expected.znodes;
  // A new leader begins a new epoch, so the server's zxid may be higher than the distributed zxid, but never lower.
  const zxid = BigInt(expected.zxid);
  const problems = [
    ...(!expected.hasChanged && (more < 0 || more > OWN_NODES)
      ? [differs(`${answer.nodeCount} znodes`, `${expected.znodes} as distributed`)]
      : []),
    ...(answer.zxid < zxid ? [differs(`zxid ${showZxid(answer.zxid)}`, `at least ${showZxid(zxid)}`)] : []),
  ];
  return { isServing: true, problems };
}

/**
 * Compares the digest that the server logged, or the snapshot that it wrote, when it loaded its files.
 * @param distributed name of the snapshot that the server received
 * @returns undefined if the server recorded neither
 */
export async function compareLoaded(
  { host, ensemble }: Server,
  distributed: string,
  expected: Expected,
): Promise<readonly Problem[] | undefined> {
  const { dataDir } = ensemble;
  const logFile = ensemble.managed?.digestLog;
  if (logFile !== undefined) return compareLogged(host, logFile, expected);
  const { snapshots } = await listFiles(host, { dataDir, dataLogDir: dataDir });
  const zxid = BigInt(expected.zxid);
  const written = snapshots.find(({ name }) => name !== distributed && zxidOf(name) === zxid);
  return written && compareWritten(host, dataFilePath(dataDir, written.name), expected);
}

export const findLastMatchScript = defineScript<{ file: string; pattern: string }>(
  __dirname,
  "find-last-match.sh",
).returning(({ stdout }) => stdout);

async function compareLogged(host: Host, logFile: string, expected: Expected): Promise<Problem[]> {
  const zxid = BigInt(expected.zxid).toString(16);
  // If clients have written, the zxid selects the original load, because a restart since then has loaded their writes
  // too.
  const pattern = `Snapshot loaded in${expected.hasChanged ? `.* zxid is 0x${zxid},` : ""}`;
  const logged = await host.query(findLastMatchScript, { file: logFile, pattern }, { accept: "any" });
  const found = /highest zxid is 0x([0-9a-f]+), digest is (-?\d+)/.exec(logged);
  if (found?.[1] === zxid && found[2] === expected.digest) return [];
  return [
    check(
      `${host.name}:${logFile}`,
      found ? `a tree of zxid 0x${found[1]} with digest ${found[2]}` : "no line that tells what was loaded",
      `zxid 0x${zxid} with digest ${expected.digest}`,
    ),
  ];
}

async function compareWritten(host: Host, path: string, expected: TreeSums): Promise<Problem[]> {
  const plain = unpacked(path, (await host.readStream(path)) as AsyncIterable<Buffer>);
  const { summary } = await describeSnapshot(path, plain);
  return compareSums(`${host.name}:${path}`, summary, expected);
}

/** Compares the tree in the leader's memory, for servers that record nothing about the tree that they loaded. */
export async function compareServed(
  ensemble: Ensemble,
  expected: TreeSums,
): Promise<{ readonly leader: string; readonly isRead: boolean; readonly problems: readonly Problem[] }> {
  const { leader, tree } = await readLeader(ensemble);
  if (!tree) return { leader: leader.name, isRead: false, problems: [] };
  const problems = compareSums(`${leader.name}, in memory`, tree, expected);
  return { leader: leader.name, isRead: true, problems };
}

function compareSums(where: string, tree: TreeSums, sums: TreeSums): Problem[] {
  const expected = `digest ${sums.digest}, of the ACLs ${sums.aclDigest}`;
  const found = `digest ${tree.digest}, of the ACLs ${tree.aclDigest}`;
  return found === expected ? [] : [check(where, found, expected)];
}

const check = defineProblem("loaded-tree-differs", (where: string, found: string, expected: string) => ({
  where,
  found,
  expected,
  fix: "The loaded tree differs from the distributed one, and must not be used.",
}));
