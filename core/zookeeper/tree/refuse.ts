/** Errors for znodes at which a copy stops, because continuing would lose data or write something irreparable. */
import { at, type Namespace } from "./namespace";
import { GIVE_DIGEST, StoppedByAcl, TreeStopped } from "./errors";

export function refuseMasked(namespace: Namespace, path: string): TreeStopped {
  return new StoppedByAcl({
    code: "tree-acl-hidden",
    where: `${namespace.name}: ${at(namespace, path)}`,
    found: "an ACL with a digest that the server hides from us",
    expected: "to read it: the hidden one, written elsewhere, would lock its owner out",
    fix: GIVE_DIGEST,
  });
}

export function refuseEphemeral(namespace: Namespace, path: string): TreeStopped {
  return new TreeStopped({
    code: "tree-ephemeral-in-the-way",
    where: `${namespace.name}: ${at(namespace, path)}`,
    found: "an ephemeral znode of a live client",
    expected: "a persistent one, as it is on the other side, or none",
    fix: "Stop that client, and run it again.",
  });
}

export function refuseReserved(namespace: Namespace, path: string): TreeStopped {
  return new TreeStopped({
    code: "tree-path-reserved",
    where: `${namespace.name}: ${at(namespace, path)}`,
    found: "data of the other side that would have to go to the server's own part of the tree",
    expected: "a target for it outside /zookeeper",
    fix: "Choose another chroot for the target, or exclude it.",
  });
}
