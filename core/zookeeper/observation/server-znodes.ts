/**
 * Finds out whether one server of the target has znodes, for `check-unused.ts`. There are two sources:
 * - The server's data files. Reading them needs no ACL permissions, and works whether or not the server runs.
 * - The number of znodes that a serving server reports in `srvr`.
 *
 * *Copies* are subtrees that an earlier move has put there, and that do not count. The reported number includes their znodes,
 * so it is of no use if there are copies.
 */
import { ask, RETHROW_FAILED } from "../../engine/ask";
import type { Ensemble, Member } from "../server/ensemble";
import { readForeignZnodes, type CopiedTree } from "./foreign-znodes";
import type { ServerFacts } from "./observe";

/**
 * The znode count that an empty server reports: the root (counted twice), /zookeeper, and its children quota and
 * config.
 */
export const BUILT_IN_ZNODE_COUNT = 5;

export interface ServerZnodes {
  readonly server: Member;
  /** The znodes in the server's files, except the copies. */
  readonly paths: readonly string[];
  /** How many znodes the server reports beyond the built-in ones. 0 if it does not serve, or if there are copies. */
  readonly reportedCount: number;
}

export async function readServerZnodes(
  target: Ensemble,
  { server, seen }: ServerFacts,
  copies: readonly CopiedTree[],
): Promise<ServerZnodes | "unknown"> {
  // `seen` is absent if the host could not be inspected.
  if (!seen) return "unknown";
  const hasFiles = seen.snapshots.length + seen.logs.length > 0;
  const files = hasFiles ? await readFiles(target, server, copies) : NO_FILES;

  const paths = files.kind === "read" ? files.paths : [];
  if (seen.answer.kind === "serving" && copies.length === 0)
    return { server, paths, reportedCount: seen.answer.nodeCount - BUILT_IN_ZNODE_COUNT };

  // Without a usable number, only the files can tell, so they must have been read completely.
  return files.kind === "read" ? { server, paths, reportedCount: 0 } : "unknown";
}

type FilesResult =
  | { readonly kind: "read"; readonly paths: readonly string[] }
  /** The files show no znode up to the place where they are damaged, but there may be some behind it. */
  | { readonly kind: "damaged" }
  /** The host did not answer. */
  | { readonly kind: "unreachable" };

const NO_FILES: FilesResult = { kind: "read", paths: [] };

/** @throws if the host answers, but a command fails there */
async function readFiles(
  target: Ensemble,
  { name }: Member,
  copies: readonly CopiedTree[],
): Promise<FilesResult> {
  const paths = await ask(readForeignZnodes(target.server(name).host, target, copies), RETHROW_FAILED);
  if (paths.state === "unknown") return { kind: "unreachable" };
  if (paths.value === undefined) return { kind: "damaged" };
  return { kind: "read", paths: paths.value };
}
