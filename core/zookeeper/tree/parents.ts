/**
 * Creates the ancestors of a root on the target, without data and with the ACLs of the root's ancestors on the source.
 */
import { OPEN_ACL } from "../protocol/client";
import { isMasked } from "./acl";
import { at, splitPath } from "./namespace";
import { GIVE_DIGEST, StoppedByAcl } from "./errors";
import type { TreeReader } from "./read";
import type { TreeWriter } from "./write";

/** Ancestors are paired from the root upwards, because the chroots may differ. Any extra ancestors get the open ACL. */
export async function createParents(from: TreeReader, writer: TreeWriter, root: string): Promise<void> {
  const wanted = ancestors(at(writer.namespace, root));
  const like = ancestors(at(from.namespace, root));
  const missing = await writer.single(async (client) => {
    const stats = await Promise.all(wanted.map((path) => client.exists(path)));
    return wanted.filter((_, index) => !stats[index]);
  });
  for (const path of missing.reverse()) {
    const model = like[wanted.indexOf(path)];
    const acl = model === undefined ? OPEN_ACL : await from.aclOnServer(model);
    if (isMasked(acl)) throw maskedAbove(from.namespace.name, model ?? "/");
    await writer.single((client) => client.create(path, null, { acl }));
  }
}

/** Creates the znodes above a root if there is no source to take ACLs from. */
export async function createEmptyParents(writer: TreeWriter, root: string): Promise<void> {
  for (const path of ancestors(at(writer.namespace, root)).reverse()) {
    await writer.single(async (client) => {
      if (!(await client.exists(path))) await client.create(path, null);
    });
  }
}

/** Lists the ancestors of a path, nearest first. */
function ancestors(path: string): string[] {
  const above: string[] = [];
  for (let { parent } = splitPath(path); parent !== ""; { parent } = splitPath(parent)) above.push(parent);
  return above;
}

function maskedAbove(name: string, path: string): StoppedByAcl {
  return new StoppedByAcl({
    code: "tree-parent-acl-hidden",
    where: `${name}: ${path}`,
    found: "an ACL with a digest that the server hides from us",
    expected: "to read it, because the parents of the copied root are created with the ACLs they have",
    fix: `${GIVE_DIGEST} Or create the parents on the target.`,
  });
}
