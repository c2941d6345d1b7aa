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
import {
  addRootsToFrontier,
  READER_SESSIONS,
  validateRootPaths,
  WRITER_SESSIONS,
  type CopyOptions,
  type TreePair,
} from "./options";
import { createParents } from "./parents";
import { withTreeReader, type TreeReader } from "./read";
import { listEnforcingSides, toAclSubject } from "./rights";
import { withTreeWriter, type TreeWriter } from "./write";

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
}: TreePair<CopyOptions>): Promise<TreeCopyResult> {
  validateRootPaths(source, roots);
  validateRootPaths(target, roots);
  const { readers = READER_SESSIONS } = options;
  const copyBetween = async (from: TreeReader, to: TreeReader, writer: TreeWriter) => {
    for (const root of roots) await createParents(from, writer, root);
    const identities = (await target.identities?.()) ?? [];
    let enforcing: Promise<string[]> | undefined;
    const listEnforcing = () => (enforcing ??= listEnforcingSides([source, target].map(toAclSubject)));
    const copy = new TreeCopy({ from, to, writer, identities, listEnforcing }, options);
    // The parent of a root is not copied itself.
    addRootsToFrontier(copy.frontier, roots, (path) => ({ path, size: 1, fresh: false, pending: 1 }));
    await copy.frontier.walk(copy);
    copy.meter.report();
    return { ...copy.counts, sequencePairs: copy.carrier.pairsApplied, seconds: copy.meter.seconds };
  };
  return withTreeReader(source, readers, async (from) => {
    await checkRootsExist(from, roots);
    return withTreeReader(target, readers, (to) =>
      withTreeWriter(target, WRITER_SESSIONS, (writer) => copyBetween(from, to, writer)),
    );
  });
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
