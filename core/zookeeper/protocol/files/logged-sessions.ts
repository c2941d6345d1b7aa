/** The sessions that the logs after a snapshot open and close. `log-changes.ts` collects them, and the merge applies them. */
export class LoggedSessions {
  /** The timeouts of the sessions that were opened and are still open, in milliseconds. */
  readonly opened = new Map<bigint, number>();
  /** For each closed session, the zxid at which its ephemerals were deleted. */
  readonly closed = new Map<bigint, bigint>();

  /** @param snapshotSessions the sessions in the snapshot, if they are known */
  constructor(private readonly snapshotSessions: ReadonlySet<bigint> | undefined) {}

  open(session: bigint, timeoutMs: number): void {
    this.opened.set(session, timeoutMs);
  }

  close(session: bigint, zxid: bigint): void {
    const wasOpenedInLogs = this.opened.delete(session);
    const mayBeInSnapshot = this.snapshotSessions?.has(session) ?? true;
    // A session that has come and gone without a trace in the snapshot would only take memory.
    if (wasOpenedInLogs && !mayBeInSnapshot) return;
    // A session can be closed twice, as when it expires while its client closes it. Only the first close deletes ephemerals.
    if (!this.closed.has(session)) this.closed.set(session, zxid);
  }
}
