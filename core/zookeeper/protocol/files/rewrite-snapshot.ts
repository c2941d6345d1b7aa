/**
 * Rewrites a snapshot in the layout that every server reads, with a new seal (the checksum at its end). Moves and backups
 * use this for every snapshot that they write.
 *
 * By default the new snapshot holds the whole tree, including sessions and ephemerals. The log that a move distributes
 * with it ends the sessions (`tail-writer.ts`), except in a live move. We seal the output only after the input's own
 * seals have been verified, so a truncated copy can never become a snapshot that loads.
 */
import type { Bytes } from "./jute-stream";
import { readSnapshot, walkSnapshot, type SnapshotSeal, type SnapshotVisitor } from "./snapshot";
import { SnapshotRewriter, type RewriteOptions, type RewriteResult } from "./snapshot-rewriter";
import { TreeSummarizer, type TreeSummary } from "./tree-summary";

/** A snapshot that is being rewritten. Consume `bytes` to the end, then ask for the result. */
export interface SnapshotRewrite {
  readonly bytes: AsyncGenerator<Buffer, void, void>;
  /** @throws Error when asked before `bytes` were consumed to the end */
  result(): RewriteResult;
}

export interface SnapshotDescription {
  readonly summary: TreeSummary;
  readonly seal: SnapshotSeal;
}

/**
 * Summarises a snapshot without writing one. Every znode counts, even ephemerals.
 * @param observer also receives every znode
 * @throws BrokenFileError if the snapshot is damaged
 */
export async function summarizeSnapshot(
  file: string,
  bytes: Bytes,
  observer?: Pick<SnapshotVisitor, "onNode">,
): Promise<SnapshotDescription> {
  const summary = new TreeSummarizer(observer);
  const seal = await readSnapshot(file, bytes, summary);
  return { summary: summary.result(), seal };
}

/**
 * Rewrites a snapshot as a stream.
 * @param file name of the input for error messages
 * @throws BrokenFileError (from `bytes`) if the input is damaged, or a node's ACL is not in it
 */
export function rewriteSnapshot(file: string, bytes: Bytes, options: RewriteOptions = {}): SnapshotRewrite {
  return rewriteTree(file, (visitor) => walkSnapshot(file, bytes, visitor), options);
}

interface TreeRewriteOptions extends RewriteOptions {
  /** Receives each znode before it is written. */
  readonly observer?: ZnodeObserver;
  /** Runs after the last znode. It may throw to prevent that the snapshot is sealed. */
  readonly check?: (result: RewriteResult) => void;
}

type ZnodeObserver = Pick<Required<SnapshotVisitor>, "onNode">;

/**
 * Like {@link rewriteSnapshot}, for any tree.
 * @param walk visits the tree as `walkSnapshot` does
 */
export function rewriteTree(
  file: string,
  walk: (visitor: Required<SnapshotVisitor>) => AsyncIterable<void>,
  options: TreeRewriteOptions,
): SnapshotRewrite {
  let rewritten: RewriteResult | undefined;
  const generateBytes = async function* (): AsyncGenerator<Buffer, void, void> {
    const writer = new SnapshotRewriter(file, options);
    const visitor = options.observer ? addObserver(writer, options.observer) : writer;
    for await (const _ of walk(visitor)) yield writer.takeOutput();
    options.check?.(writer.result());
    writer.finish();
    yield writer.takeOutput();
    rewritten = writer.result();
  };
  return {
    bytes: generateBytes(),
    result: () => {
      if (!rewritten) throw new Error(`${file}: the refitted snapshot was not read to its end`);
      return rewritten;
    },
  };
}

/** Returns a visitor that passes everything to the rewriter, and each znode to the observer first. */
function addObserver(
  rewriter: Required<SnapshotVisitor>,
  observer: ZnodeObserver,
): Required<SnapshotVisitor> {
  return {
    onSessionCount: (sessions) => rewriter.onSessionCount(sessions),
    onSession: (id, timeoutMs) => rewriter.onSession(id, timeoutMs),
    onAclCount: (lists) => rewriter.onAclCount(lists),
    onAcl: (key, list, record) => rewriter.onAcl(key, list, record),
    onNode(node) {
      observer.onNode(node);
      rewriter.onNode(node);
    },
  };
}
