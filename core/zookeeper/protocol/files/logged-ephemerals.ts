/**
 * The ephemerals that a series of transactions has created and not deleted yet. `log-changes.ts` needs them because the end
 * of a session deletes its ephemerals, and logs before 3.6 do not say which those are.
 */
export class LoggedEphemerals {
  private readonly pathsByOwner = new Map<bigint, Set<string>>();
  private readonly ownersByPath = new Map<string, bigint>();

  add(path: string, owner: bigint): void {
    this.ownersByPath.set(path, owner);
    this.pathsByOwner.getOrInsertComputed(owner, () => new Set()).add(path);
  }

  /** Does nothing if the path is not one of these ephemerals. */
  remove(path: string): void {
    const owner = this.ownersByPath.get(path);
    if (owner !== undefined) this.pathsByOwner.get(owner)?.delete(path);
    this.ownersByPath.delete(path);
  }

  /** The caller may {@link remove} the paths while it iterates over them. */
  listOwnedBy(session: bigint): Iterable<string> {
    return this.pathsByOwner.get(session) ?? [];
  }

  /** Frees the entry of a session whose ephemerals have been removed. */
  forgetSession(session: bigint): void {
    this.pathsByOwner.delete(session);
  }
}
