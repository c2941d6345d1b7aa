/** Decides which writes make one znode on the target equal to the source's, for `copy-visitor.ts`. Pure. */
import type { MultiOp } from "../protocol/client";
import { buildTemporaryAcl, canManageChildren, isRestricted, isSameAcl } from "./acl";
import type { CopyDirectory } from "./copy-directory";
import type { Child } from "./frontier";
import type { Identity } from "./namespace";
import { countChildrenEverCreated, isSameData, type ZnodeMetadata } from "./read";
import { ZNODE_OVERHEAD_BYTES } from "./write";

/** A znode that is to be created or updated on the target. */
export interface CopyJob extends Child<CopyDirectory> {
  readonly source: ZnodeMetadata;
  /** Undefined if the target does not have the znode yet. */
  readonly target: ZnodeMetadata | undefined;
  readonly aclPlan: AclPlan;
}

/** When the target's znode gets the source's ACL. */
type AclPlan =
  /** It has that ACL already. */
  | "keep"
  /** It is created with that ACL. */
  | "atCreate"
  /** It exists with another ACL, which is replaced at once. */
  | "setNow"
  /** The ACL would keep us from creating or deleting children, so it is set last. A new znode gets a temporary ACL. */
  | "deferred";

/** @param identities those of our sessions on the target, as ACLs name them */
export function planAcl(
  source: ZnodeMetadata,
  target: ZnodeMetadata | undefined,
  identities: readonly Identity[],
): AclPlan {
  if (target && isAclSettled(source, target, identities)) return "keep";
  // Former children count too, because the sequence counter is raised by creating and deleting a child.
  const hasOrHadChildren = countChildrenEverCreated(source.stat) > 0 || (target?.stat.numChildren ?? 0) > 0;
  if (hasOrHadChildren && !canManageChildren(source.acl, identities)) return "deferred";
  return target ? "setNow" : "atCreate";
}

/**
 * Whether a copy leaves the target's ACL as it is. The ACL of a lent root is never replaced, and never copied back. But if
 * it protects nothing, the root gets the source's, so that the move removes no protection.
 */
export function isAclSettled(
  source: ZnodeMetadata,
  target: ZnodeMetadata,
  identities: readonly Identity[],
): boolean {
  if (source.isLent || isSameAcl(target.acl, source.acl)) return true;
  if (!target.isLent) return false;
  const isOpen = !isRestricted(target.acl, []);
  if (isOpen) return !isRestricted(source.acl, []);
  // A killed copy may have left its temporary ACL on a root that it has created.
  const isDeferred = !canManageChildren(source.acl, identities);
  return !(isDeferred && isSameAcl(target.acl, buildTemporaryAcl(source.acl, identities)));
}

interface ZnodeData {
  /** Null is a znode without data. */
  readonly source: Buffer | null;
  /** Undefined if the target's data was not read, because it is known to differ. */
  readonly target: Buffer | null | undefined;
}

/** Returns the create or setData that gives the target's znode the source's data, or undefined if it has that already. */
export function planDataWrite(
  { path, source, target, aclPlan }: CopyJob,
  data: ZnodeData,
  identities: readonly Identity[],
): MultiOp | undefined {
  if (!target) {
    const acl = aclPlan === "deferred" ? buildTemporaryAcl(source.acl, identities) : source.acl;
    return { kind: "create", path, data: data.source, acl };
  }
  if (isSameData(data.target, data.source)) return undefined;
  return { kind: "setData", path, data: data.source };
}

export function estimateJobBytes({ path, source, target }: CopyJob): number {
  return ZNODE_OVERHEAD_BYTES + path.length + Math.max(source.stat.dataLength, target?.stat.dataLength ?? 0);
}
