/**
 * Errors that stop an operation on a tree. The operation can always be repeated, because it keeps what is already
 * correct.
 */
import { formatProblem, MigrationError, type Problem } from "../../engine/errors";
import { Code, KeeperError } from "../protocol/client";
import type { Namespace } from "./namespace";

/** The operation stopped part way. What was written stays, and a second run continues from that state. */
export class TreeStoppedError extends MigrationError {
  constructor(problem: Problem, cause?: Error) {
    super(problem.code, formatProblem(problem), { cause, problems: [problem] });
  }
}

/** The operation stopped at an ACL or a quota. A retry fails at the same znode, even after all writers have stopped. */
export class TreeAclError extends TreeStoppedError {}

/** The fix for an ACL that is masked or that denies access. */
export const ADD_DIGEST_FIX =
  "Add the user:password of its owner or of `super` to strategy.digests, and run pulumi up.";

/** Adds the meaning and what to do to a server's bare error code. Other errors are returned unchanged. */
export function explainKeeperError(namespace: Namespace, error: unknown): unknown {
  if (!(error instanceof KeeperError)) return error;
  const advice = ADVICE[error.keeperCode];
  if (!advice) return error;
  const { code, explanation, fix } = advice;
  const where = `${namespace.name}, ${error.host}: ${error.path || "/"}`;
  const ErrorClass = POLICY_CODES.includes(error.keeperCode) ? TreeAclError : TreeStoppedError;
  return new ErrorClass(
    {
      where,
      message: `the server answered ${error.codeName} to ${error.operation}. ${explanation}`,
      code,
      fix,
    },
    error,
  );
}

const POLICY_CODES: readonly number[] = [Code.noAuth, Code.invalidAcl, Code.quotaExceeded];

type Advice = Pick<Problem, "code" | "fix"> & { readonly explanation: string };

export const UNKNOWN_SCHEME = {
  code: "tree-acl-scheme-unknown",
  fix: "Configure the authentication provider (sasl, x509) on both ensembles, or remove these entries from the ACLs. 3.4 also rejects an ip entry with a mask.",
} as const;

export const ZNODE_WRITTEN = {
  code: "tree-znode-written",
  fix: "Stop the client that writes there (`cons` lists the clients), and run the same command again.",
} as const;

const ADVICE: Readonly<Record<number, Advice>> = {
  [Code.noAuth]: {
    code: "tree-access-denied",
    explanation: "The copy needs the right to read, create, delete and administer every znode of the tree.",
    fix: ADD_DIGEST_FIX,
  },
  [Code.quotaExceeded]: {
    code: "tree-quota-exceeded",
    explanation: "The copy has reached the hard quota of this znode or of an ancestor.",
    fix: "Have the ensemble's owner raise that quota (`listquota` in zkCli.sh shows it), and run the same command again.",
  },
  [Code.nodeExists]: {
    code: "tree-znode-created",
    explanation: "Somebody else writes into the copied tree.",
    fix: "Stop the client that writes there (`cons` lists the clients), and run the same command again: it copies only what differs.",
  },
  [Code.noNode]: {
    code: "tree-znode-deleted",
    explanation: "Somebody else deletes from the copied tree.",
    fix: "Stop the client that writes there (`cons` lists the clients), and run the same command again: it copies only what differs.",
  },
  [Code.notEmpty]: {
    code: "tree-child-created",
    explanation: "Somebody creates children below what is being removed.",
    fix: "Stop the clients that write or own ephemeral znodes there (`cons` lists the clients), and run the same command again.",
  },
  [Code.badVersion]: {
    ...ZNODE_WRITTEN,
    explanation: "Somebody writes to what is being replaced or removed.",
  },
  [Code.invalidAcl]: { ...UNKNOWN_SCHEME, explanation: "It does not know a scheme of the copied ACLs." },
  [Code.noChildrenForEphemerals]: {
    code: "tree-parent-ephemeral",
    explanation: "The parent is an ephemeral znode.",
    fix: "It belongs to a live client of the target: stop that client (`dump` on the leader shows its session), and run the same command again.",
  },
};
