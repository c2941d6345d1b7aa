/** The parts that both ways of merging a snapshot with its logs have in common (`merge-snapshot.ts`). */
import { encodeZnode } from "./encode-znode";
import type { Bytes } from "./jute-stream";
import type { LogChanges } from "./log-changes";
import type { MergeCorrections } from "./merge-corrections";
import type { MergedTables } from "./merged-tables";
import { walkSnapshot } from "./snapshot";
import { OPEN_ACL_KEY, type ZnodeView } from "./znode";

export interface MergeContext {
  /** Undefined if the logs begin with an empty tree. */
  readonly snapshot: { readonly file: string; readonly bytes: Bytes } | undefined;
  /** The net effect of the transactions after the snapshot. */
  readonly logs: LogChanges;
  /** The sessions and ACL lists of the merged snapshot. The merge fills them in. */
  readonly tables: MergedTables;
  /** What an earlier pass has found out too late. The merge applies these corrections, and adds those that it finds. */
  readonly corrections: MergeCorrections;
}

/** The znodes that a server without a snapshot starts with. */
const EMPTY_TREE_PATHS = ["", "/zookeeper", "/zookeeper/quota"];

/** Adds the snapshot's sessions and ACLs to the tables, and then passes each of its znodes to `onNode`. */
export async function* walkInputSnapshot(
  { snapshot, tables }: MergeContext,
  onNode: (node: ZnodeView) => void,
): AsyncGenerator<void, void, void> {
  if (!snapshot) {
    for (const path of EMPTY_TREE_PATHS)
      onNode(encodeZnode({ path, data: Buffer.alloc(0), aclKey: OPEN_ACL_KEY }));
    return;
  }
  yield* walkSnapshot(snapshot.file, snapshot.bytes, {
    onSession: (id, timeoutMs) => tables.addStoredSession(id, timeoutMs),
    onAcl: (key, list) => tables.addStoredAcl(key, list),
    onNode,
  });
}
