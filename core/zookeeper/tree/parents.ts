/**
 * Creates the ancestors of a root on the target, without data and with the ACLs of the root's ancestors on the source.
 */
import { filterConcurrently } from "../../engine/concurrently";
import { OPEN_ACL } from "../protocol/client";
import { hasMaskedDigest } from "./acl";
import { ADD_DIGEST_FIX, TreeAclError } from "./errors";
import { listAncestors, toServerPath } from "./namespace";
import { isExisting, type TreeReader } from "./read";
import type { TreeWriter } from "./write";

/**
 * Creates the missing ancestors of `root` with the ACLs of their counterparts on the source. The chroots of the two
 * sides may differ in depth, so parent is paired with parent, grandparent with grandparent, and so on. Ancestors
 * without a counterpart get the open ACL.
 */
export async function createParents(source: TreeReader, writer: TreeWriter, root: string): Promise<void> {
  const ancestors = pairAncestors(toServerPath(source.namespace, root), toServerPath(writer.namespace, root));
  const missing = await writer.withClient((client) =>
    filterConcurrently(ancestors, async ({ targetPath }) => !(await isExisting(client, targetPath))),
  );
  for (const { sourcePath, targetPath } of missing.reverse()) {
    const acl = sourcePath === undefined ? OPEN_ACL : await source.readAclByServerPath(sourcePath);
    if (hasMaskedDigest(acl)) throw maskedParentError(source.namespace.name, sourcePath ?? "/");
    await writer.withClient((client) => client.create(targetPath, null, { acl }));
  }
}

/** Creates the znodes above a root if there is no source to take ACLs from. */
export async function createEmptyParents(writer: TreeWriter, root: string): Promise<void> {
  for (const path of listAncestors(toServerPath(writer.namespace, root)).reverse()) {
    await writer.withClient(async (client) => {
      if (!(await isExisting(client, path))) await client.create(path, null);
    });
  }
}

/** Gives each ancestor on the target, nearest first, the source's ancestor at the same distance, if there is one. */
function pairAncestors(sourceRoot: string, targetRoot: string) {
  const remainingSourcePaths = listAncestors(sourceRoot);
  return listAncestors(targetRoot).map((targetPath) => ({
    targetPath,
    sourcePath: remainingSourcePaths.shift(),
  }));
}

function maskedParentError(name: string, path: string): TreeAclError {
  return new TreeAclError({
    code: "tree-parent-acl-hidden",
    where: `${name}: ${path}`,
    message:
      "its ACL has a digest that the server hides. The parents of the copied root must be created with the same ACLs.",
    fix: `${ADD_DIGEST_FIX} Or create the parents on the target.`,
  });
}
