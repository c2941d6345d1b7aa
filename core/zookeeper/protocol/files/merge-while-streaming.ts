/**
 * Merges a snapshot with logged changes that fit into memory (`merge-snapshot.ts` chooses this way). Each znode is merged and
 * passed to the visitor as soon as it has been downloaded.
 *
 * An ephemeral late in the snapshot can reveal that earlier output was wrong, such as the pzxid of its parent. `ZnodeMerger` then
 * adds a *correction* to the context. The output cannot be taken back, so the pass continues only to collect all corrections, and
 * ends with a {@link MergeAgainError}. The caller then downloads the snapshot again, and runs a second pass with those corrections.
 */
import { walkInputSnapshot, type MergeContext } from "./merge-context";
import { PathFilter } from "./path-filter";
import type { SnapshotVisitor } from "./snapshot";
import type { ZnodeView } from "./znode";
import { CannotMergeError, type ChangedZnodes } from "./znode-changes";
import { ZnodeMerger } from "./znode-merger";

/** The output is wrong, and a second pass with the corrections that were found will be right. */
export class MergeAgainError extends CannotMergeError {}

/** Runs one pass. Yields whenever the caller should write the output that its visitor has collected. */
export async function* mergeWhileStreaming(
  context: MergeContext,
  changedZnodes: ChangedZnodes,
  visitor: SnapshotVisitor,
): AsyncGenerator<void, void, void> {
  const pass = new StreamingPass(context, changedZnodes, visitor);
  yield* walkInputSnapshot(context, (node) => pass.addZnode(node));
  yield* pass.finish();
}

class StreamingPass {
  private readonly merger: ZnodeMerger;
  /** Rules out most unchanged znodes without decoding their paths. */
  private readonly changedPaths: PathFilter;
  private hasPassedTables = false;

  constructor(
    private readonly context: MergeContext,
    private readonly changedZnodes: ChangedZnodes,
    private readonly visitor: SnapshotVisitor,
  ) {
    this.merger = new ZnodeMerger(context, changedZnodes, visitor);
    const correctedParents = context.corrections.raisedPzxids.keys();
    this.changedPaths = new PathFilter([...changedZnodes.keys(), ...correctedParents]);
  }

  addZnode(node: ZnodeView): void {
    // A snapshot begins with its tables of sessions and ACLs, so they are complete when its first znode arrives.
    if (!this.hasPassedTables) this.passTables();
    // An ephemeral may have ended with its session even if the logs do not name it.
    const mayHaveChanged = node.kind === "ephemeral" || this.changedPaths.mayHave(node);
    if (mayHaveChanged) this.merger.mergeZnode(node);
    else this.merger.passUnchanged(node);
  }

  /** Adds the znodes that the logs have created. @throws MergeAgainError if this pass has found a correction */
  *finish(): Generator<void, void, void> {
    yield* this.merger.finish();
    if (this.merger.correctionReason) throw new MergeAgainError(this.merger.correctionReason);
  }

  private passTables(): void {
    this.hasPassedTables = true;
    this.context.tables.addAclsUsedBy(this.changedZnodes);
    this.context.tables.visit(this.visitor);
  }
}
