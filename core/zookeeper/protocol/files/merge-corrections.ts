/**
 * What a merge of a snapshot with its logs (`merge-snapshot.ts`) finds out too late, because the part of the output that it
 * affects has been written by then. Both kinds of correction are revealed by an ephemeral in the snapshot. The first pass
 * over the snapshot records them, and a second pass applies them.
 */
export class MergeCorrections {
  /**
   * By path, the pzxid of each parent that has lost an ephemeral through the end of a session. Logs before 3.6 do not name
   * the ephemerals of a closed session, and a snapshot has the parent before the ephemeral.
   */
  readonly raisedPzxids = new Map<string, bigint>();
  /**
   * By session id, the path of an *orphan*: an ephemeral whose session is not open. Each of these sessions must be added to
   * the table of sessions, which precedes all znodes.
   */
  readonly orphans = new Map<bigint, string>();
}
