/**
 * Decides whether a copy may do everything to the znodes of a tree. Any znode may change while its clients work, and the
 * final copy, or that of a rollback, must then be able to repeat that change on the other side.
 */
import { randomUUID } from "node:crypto";
import { OPEN_ACL, withClient, type Acl } from "../protocol/client";
import { Code, MultiFailed } from "../protocol/client/errors";
import type { TreeAclError } from "./errors";
import type { Namespace } from "./namespace";
import type { TreeSurvey } from "./survey";
import { maskedAclError, restrictedAclError, unknownSchemeError } from "./znode-errors";

/** How an ensemble treats ACLs. */
export interface AclSubject {
  readonly name: string;
  /** Whether it ignores ACLs for our sessions, because of `skipACL` or a superuser's login. */
  isExempt(): Promise<boolean>;
  /** Whether it has a provider that accepts the entry. */
  acceptsEntry(entry: Acl): Promise<boolean>;
}

/**
 * Lists the surveyed znodes whose ACLs would stop a copy.
 * @param sides the ensembles that have these znodes, or will have them
 */
export async function listAclObstacles(
  namespace: Namespace,
  { masked, restricted, optionalSchemes }: TreeSurvey,
  sides: readonly AclSubject[],
): Promise<TreeAclError[]> {
  if (masked.length > 0) return masked.map((path) => maskedAclError(namespace, path));
  const obstacles: TreeAclError[] = [];
  const enforcing = restricted.length > 0 ? await listEnforcingSides(sides) : [];
  if (enforcing.length > 0)
    obstacles.push(...restricted.map((path) => restrictedAclError(namespace, path, enforcing)));
  for (const { path, entry } of optionalSchemes)
    for (const side of sides)
      if (!(await side.acceptsEntry(entry)))
        obstacles.push(unknownSchemeError(namespace, path, { scheme: entry.scheme, side: side.name }));
  return obstacles;
}

/** @returns the names of the ensembles that apply ACLs to our sessions */
export async function listEnforcingSides(sides: readonly AclSubject[]): Promise<string[]> {
  const exemptions = await Promise.all(sides.map((side) => side.isExempt()));
  return sides.filter((_, index) => !exemptions[index]).map(({ name }) => name);
}

/** Asks the running servers. No request reports their settings, so this tries writes that would show them. */
export function toAclSubject(namespace: Namespace): AclSubject {
  return {
    name: namespace.name,
    isExempt: () => canCreateAndChange(namespace, [{ perms: 1, scheme: "world", id: "anyone" }]),
    acceptsEntry: (entry) => canCreateAndChange(namespace, [entry, ...OPEN_ACL]),
  };
}

/** The multi's last operation always fails, so that it changes nothing. */
async function canCreateAndChange(namespace: Namespace, acl: readonly Acl[]): Promise<boolean> {
  const path = `/zookeeper/pulumi-zookeeper-${randomUUID()}`;
  return withClient(namespace.open(), async (client) => {
    const failure = await client
      .multi([
        { kind: "create", path, data: null, acl },
        { kind: "setData", path, data: null },
        { kind: "check", path, version: 2 },
      ])
      .catch((error: unknown) => {
        if (!(error instanceof MultiFailed)) throw error;
        return error.keeperCode;
      });
    return failure === Code.badVersion;
  });
}
