/** Errors for znodes at which a copy stops, because continuing would lose data or write something irreparable. */
import { toServerPath, type Namespace } from "./namespace";
import { ADD_DIGEST_FIX, TreeAclError, TreeStoppedError } from "./errors";

export function maskedAclError(namespace: Namespace, path: string): TreeStoppedError {
  return new TreeAclError({
    code: "tree-acl-hidden",
    where: `${namespace.name}: ${toServerPath(namespace, path)}`,
    found: "an ACL with a digest that the server hides from us",
    expected: "to read it: the hidden one, written elsewhere, would lock its owner out",
    fix: ADD_DIGEST_FIX,
  });
}

export function ephemeralConflictError(namespace: Namespace, path: string): TreeStoppedError {
  return new TreeStoppedError({
    code: "tree-ephemeral-in-the-way",
    where: `${namespace.name}: ${toServerPath(namespace, path)}`,
    found: "an ephemeral znode of a live client",
    expected: "a persistent one, as it is on the other side, or none",
    fix: "Stop that client, and run it again.",
  });
}

export function reservedPathError(namespace: Namespace, path: string): TreeStoppedError {
  return new TreeStoppedError({
    code: "tree-path-reserved",
    where: `${namespace.name}: ${toServerPath(namespace, path)}`,
    found: "data of the other side that would have to go to the server's own part of the tree",
    expected: "a target for it outside /zookeeper",
    fix: "Choose another chroot for the target, or exclude it.",
  });
}
