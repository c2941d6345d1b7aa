/** Errors for znodes at which a copy stops, because continuing would lose data or write something irreparable. */
import { ADD_DIGEST_FIX, TreeAclError, TreeStoppedError, UNKNOWN_SCHEME, ZNODE_WRITTEN } from "./errors";
import { toServerPath, type Namespace } from "./namespace";

export function maskedAclError(namespace: Namespace, path: string): TreeAclError {
  return new TreeAclError({
    code: "tree-acl-hidden",
    where: `${namespace.name}: ${toServerPath(namespace, path)}`,
    message:
      "its ACL has a digest that the server hides. Copied as it is shown, that ACL would lock its owner out.",
    fix: ADD_DIGEST_FIX,
  });
}

/** @param enforcing the names of the ensembles that apply ACLs to the copy */
export function restrictedAclError(
  namespace: Namespace,
  path: string,
  enforcing: readonly string[],
): TreeAclError {
  return new TreeAclError({
    code: "tree-acl-restricted",
    where: `${namespace.name}: ${toServerPath(namespace, path)}`,
    message:
      `the ACL does not grant all permissions to world or to a login in strategy.digests, and none of those is a superuser on ${enforcing.join(" or ")}. ` +
      "If the znode changed, the final copy or a rollback would fail while the consumers are stopped.",
    fix:
      "Add the user:password of an owner with all permissions to strategy.digests. If there is none, as with SASL or ip ACLs, " +
      "add that of a superuser, and set its DigestAuthenticationProvider.superDigest on the servers of both ensembles. " +
      "A target that this package installs takes it from its secretSettings. Then run pulumi up.",
  });
}

export function unknownSchemeError(
  namespace: Namespace,
  path: string,
  { scheme, side }: { readonly scheme: string; readonly side: string },
): TreeAclError {
  return new TreeAclError({
    ...UNKNOWN_SCHEME,
    where: `${namespace.name}: ${toServerPath(namespace, path)}`,
    message: `its ACL has an entry of the scheme ${scheme} that ${side} rejects.`,
  });
}

export function znodeWrittenError({ name }: Namespace, path: string): TreeStoppedError {
  return new TreeStoppedError({
    ...ZNODE_WRITTEN,
    where: `${name}: ${path}`,
    message:
      "another client has just written this znode, which was about to be replaced or deleted. It was kept.",
  });
}

export function ephemeralConflictError(namespace: Namespace, path: string): TreeStoppedError {
  return new TreeStoppedError({
    code: "tree-ephemeral-in-the-way",
    where: `${namespace.name}: ${toServerPath(namespace, path)}`,
    message: "an ephemeral znode of a live client is in the way of the copy.",
    fix: "Stop that client (`dump` on the leader shows its session), and run the same command again.",
  });
}

export function reservedPathError(namespace: Namespace, path: string): TreeStoppedError {
  return new TreeStoppedError({
    code: "tree-path-reserved",
    where: `${namespace.name}: ${toServerPath(namespace, path)}`,
    message: "copied data would have to go to /zookeeper, which is the server's own part of the tree.",
    fix: "Choose another chroot for the target, or set strategy.roots to paths that do not contain this znode. Then run the same command again.",
  });
}
