/**
 * Merges a snapshot with logged changes that do not fit into memory (`merge-snapshot.ts` chooses this way). The changes are in a
 * temporary file, divided by path into small *partitions*.
 *
 * 1. The snapshot's znodes are downloaded into another temporary file, and divided in the same way.
 * 2. A trial pass merges all partitions, and discards the output. Its purpose is what it leaves in the context: `tables` gets the
 *    ACL lists that only the logs have, and `corrections` gets what the ephemerals reveal about their parents and sessions.
 * 3. The tables of sessions and ACLs, which begin a snapshot, are now complete, and are passed to the visitor.
 * 4. The real pass merges all partitions again, and passes the znodes to the visitor.
 */
import { setImmediate as yieldToEventLoop } from "node:timers/promises";
import { walkInputSnapshot, type MergeContext } from "./merge-context";
import type { SnapshotVisitor } from "./snapshot";
import { SpilledZnodes } from "./spill-file";
import { ZnodeMerger } from "./znode-merger";

/** The share of the memory limit in which the snapshot's znodes are buffered on their way to the temporary file. */
const SPILL_BUFFER_SHARE = 1 / 4;
const DISCARD_OUTPUT: SnapshotVisitor = {};

/** Yields whenever the caller should write the output that its visitor has collected. */
export async function* mergeByPartition(
  context: MergeContext,
  visitor: SnapshotVisitor,
): AsyncGenerator<void, void, void> {
  const snapshotZnodes = new SpilledZnodes(context.logs.maxMemoryBytes * SPILL_BUFFER_SHARE);
  try {
    yield* walkInputSnapshot(context, (node) => snapshotZnodes.add(node));
    const partitions = listPartitionsInOrder(context, snapshotZnodes);
    yield* runPass(context, { snapshotZnodes, partitions }, DISCARD_OUTPUT);
    context.tables.visit(visitor);
    yield* runPass(context, { snapshotZnodes, partitions }, visitor);
  } finally {
    snapshotZnodes.close();
  }
}

/** Partitions are numbered from the root down, so their ascending order puts each parent before its children. */
function listPartitionsInOrder({ logs }: MergeContext, snapshotZnodes: SpilledZnodes): number[] {
  const partitions = new Set([...snapshotZnodes.listPartitions(), ...logs.znodes.finishAndListPartitions()]);
  return [...partitions].sort((a, b) => a - b);
}

async function* runPass(
  context: MergeContext,
  { snapshotZnodes, partitions }: { snapshotZnodes: SpilledZnodes; partitions: readonly number[] },
  visitor: SnapshotVisitor,
): AsyncGenerator<void, void, void> {
  const { logs, tables } = context;
  for (const partition of partitions) {
    const changedZnodes = logs.znodes.readPartition(partition, logs.overflow.childCounter);
    tables.addAclsUsedBy(changedZnodes);
    const merger = new ZnodeMerger(context, changedZnodes, visitor);
    for (const node of snapshotZnodes.readPartition(partition)) merger.mergeZnode(node);
    yield* merger.finish();
    // The temporary files are read synchronously, and the SSH connections must stay alive meanwhile.
    await yieldToEventLoop();
    yield;
  }
}
