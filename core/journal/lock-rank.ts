/** Who has the migration's lock (`lock.ts`), and who gets it if two runs want it. */
import { defineScript } from "../host/script";

/** In ascending order. hold-lock.sh has the same order. */
const LOCK_RANKS = ["standby", "recovery", "command"] as const;

/**
 * Who gets the lock if two runs want it, from the lowest rank to the highest:
 * - `standby`, the first part of a live move that is run in advance, may last for weeks, and no client waits for it.
 * - `recovery` ends a write pause without an operator, and tries again after it has yielded.
 * - `command` is everything that an operator starts, including `recover`.
 */
export type LockRank = (typeof LOCK_RANKS)[number];

export function outranks(rank: LockRank, other: LockRank): boolean {
  return LOCK_RANKS.indexOf(rank) > LOCK_RANKS.indexOf(other);
}

export interface LockHolder {
  /** As the holder has named itself: `ana@ops1, pid 4711, since 2026-01-02T03:04:05Z`. */
  readonly owner: string;
  readonly rank: LockRank;
}

/** The last holder on one host. `findLockHolder` combines the states of all hosts. */
export interface LockState extends LockHolder {
  readonly isHeld: boolean;
}

/** Returns undefined for a host on which the lock was never taken. */
export const readLockScript = defineScript<{ directory: string }>(
  __dirname,
  "scripts/read-lock.sh",
).returning((output): LockState | undefined => {
  const owner = output.first("owner");
  // As in hold-lock.sh, a holder of an unknown rank yields to nobody.
  const rank = LOCK_RANKS.find((candidate) => candidate === output.first("rank")) ?? "command";
  return owner === undefined ? undefined : { owner, rank, isHeld: output.has("held") };
});
