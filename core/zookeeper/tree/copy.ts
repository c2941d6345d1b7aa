/**
 * Copies subtrees from one ensemble to another, over the wire: data, ACLs and sequence counters.
 *
 * 1. Check that the roots exist and that nothing forbids the copy. Nothing is written before that.
 * 2. Create the parents of the target's roots.
 * 3. Walk the source depth first. Read each batch, compare it with what the target already has, and write it. Only then
 *    list its children, so that no child is written before its parent.
 * 4. After a znode's last child, advance its sequence counter. Then set its ACL, if that would have blocked the copy.
 *
 * A copy that was killed can be run again, and then writes only what differs. Ephemerals are never copied, because they
 * belong to sessions that the target does not know. czxid, mzxid, pzxid, ctime, mtime and the version numbers cannot be
 * kept. The result is an exact copy only if no other client writes on either side. `compareTrees` reads both sides
 * again and checks that.
 */
import { Refusal, type Problem } from "../../engine/errors";
import type { CopyCounts } from "./copy-counts";
import { TreeCopy } from "./copy-visitor";
import type { Namespace } from "./namespace";
import {
  addRootsToFrontier,
  READER_SESSIONS,
  validateRootPaths,
  WRITER_SESSIONS,
  type CopyOptions,
} from "./options";
import { createParents } from "./parents";
import { TreeReader } from "./read";
import { listEnforcingSides, toAclSubject } from "./rights";
import { TreeWriter } from "./write";

export interface CopyRequest {
  readonly source: Namespace;
  readonly target: Namespace;
  /** Paths below the chroots, the same on both sides. `/` leaves out the server's own `/zookeeper`. */
  readonly roots: readonly string[];
  readonly options?: CopyOptions;
}

export interface TreeCopyResult extends Readonly<CopyCounts> {
  readonly seconds: number;
}

/**
 * @throws Refusal before anything is written: a root does not exist
 * @throws TreeStoppedError part way: masked digests, missing rights, or a concurrent writer
 * @throws ConnectionLost, RequestTimedOut, RequestTooLarge (a znode above the target's `jute.maxbuffer`)
 */
export async function copyTree({
  source,
  target,
  roots,
  options = {},
}: CopyRequest): Promise<TreeCopyResult> {
  validateRootPaths(source, roots);
  validateRootPaths(target, roots);
  const { readers = READER_SESSIONS } = options;
  const from = await TreeReader.open(source, readers);
  try {
    await checkRootsExist(from, roots);
    const to = await TreeReader.open(target, readers);
    try {
      const writer = await TreeWriter.open(target, WRITER_SESSIONS);
      try {
        for (const root of roots) await createParents(from, writer, root);
        const identities = (await target.identities?.()) ?? [];
        let enforcing: Promise<string[]> | undefined;
        const listEnforcing = () => (enforcing ??= listEnforcingSides([source, target].map(toAclSubject)));
        const copy = new TreeCopy({ from, to, writer, identities, listEnforcing }, options);
        addRootsToFrontier(copy.frontier, roots, (path) => copy.createRootParent(path));
        await copy.frontier.walk(copy);
        copy.meter.finish();
        return { ...copy.counts, sequencePairs: copy.carrier.pairsApplied, seconds: copy.meter.seconds };
      } finally {
        await writer.close();
      }
    } finally {
      await to.close();
    }
  } finally {
    await from.close();
  }
}

async function checkRootsExist(from: TreeReader, roots: readonly string[]): Promise<void> {
  const described = await from.readMetadata(roots);
  const problems = roots.flatMap((root, index): Problem | [] => {
    const stat = described[index]?.stat;
    if (stat && stat.ephemeralOwner === 0n) return [];
    return {
      code: "tree-root-missing",
      where: `${from.namespace.name}: ${root}`,
      message: `this root of the tree to copy ${stat ? "is an ephemeral znode" : "does not exist"}.`,
      fix: "Look for the right path with `ls` in zkCli.sh, and mind the chroot. Correct strategy.roots, and run the same command again.",
    };
  });
  if (problems.length > 0) throw new Refusal(problems);
}
