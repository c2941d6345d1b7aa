/**
 * What each state of a move and of a consumer means: whether writes are paused, what ends that without an operator, and what
 * the operator runs next. `up`, `recover`, the background recovery, `status`, the preview and the last lines all read this
 * table, and `npm run reference` renders it as docs/internals/interrupted-runs.md.
 */
import type { ConsumerStateName } from "./consumer-state";
import type { MoveState } from "./move-state";

/** With `may be paused`, the journal cannot tell, and only the hosts know. */
export type Writes = "continue" | "may be paused" | "paused";

/** The command for the operator. `recover` is the quicker way to resume writes, and `up` has to follow it. */
export type NextCommand = "up" | "recover";

export interface MoveRule {
  readonly meaning: string;
  /** The side that has the latest writes. It changes at the point of no return. */
  readonly dataIsOn: "sending side" | "receiving side";
  /** The writes to ZooKeeper itself, of any client. */
  readonly writes: Writes;
  /** The consumers that cannot write even while ZooKeeper serves. */
  readonly pausedConsumers: "none" | "stopped by the move" | "not forwarded";
  /** What the hosts do about the pause by themselves, as a sentence without its full stop. @default nothing */
  readonly hostsAlone?: string;
  /** What `pulumi-zookeeper recover` and the background recovery do with the move. See `decideRecovery`. */
  readonly recover: "nothing" | "undo if a consumer waits" | "undo" | "finish or undo" | "finish";
  /** What `pulumi up` and `pulumi destroy` do with the move, before anything else. See `decideNextActions`. */
  readonly up: "continue if wanted" | "resume if wanted" | "undo" | "tidy" | "finish";
  readonly next: NextCommand;
}

const LEASES_EXPIRE = "Frozen servers thaw by themselves, unless the cutover was about to commit";

export const MOVE_STATES: Readonly<Record<MoveState, MoveRule>> = {
  standby: {
    meaning: "A standby has run the first part of a live move, or is running it. Its process may have ended",
    dataIsOn: "sending side",
    writes: "continue",
    pausedConsumers: "none",
    recover: "nothing",
    up: "continue if wanted",
    next: "up",
  },
  rehearsing: {
    meaning: "A standby has begun to restart one follower of the source, and may have left it stopped",
    dataIsOn: "sending side",
    writes: "continue",
    pausedConsumers: "none",
    recover: "undo if a consumer waits",
    up: "undo",
    next: "up",
  },
  preparing: {
    meaning:
      "The move checks, rehearses, copies or replicates. It has stopped no consumer, and frozen no server",
    dataIsOn: "sending side",
    writes: "continue",
    pausedConsumers: "none",
    recover: "undo if a consumer waits",
    up: "resume if wanted",
    next: "up",
  },
  "consumers paused": {
    meaning:
      "The move has begun to stop a consumer's writers or servers. The strategies `tree` and `none` stay here until they end",
    dataIsOn: "sending side",
    writes: "continue",
    pausedConsumers: "stopped by the move",
    recover: "undo",
    up: "resume if wanted",
    next: "up",
  },
  armed: {
    meaning:
      "The sending side's hosts are ready to freeze their servers, and the commit has not begun. The servers may be frozen under a lease, or already stopped for good",
    dataIsOn: "sending side",
    writes: "may be paused",
    pausedConsumers: "stopped by the move",
    hostsAlone: LEASES_EXPIRE,
    recover: "undo",
    // The leases do not outlive the process that has taken them.
    up: "undo",
    next: "recover",
  },
  "restarting on own files": {
    meaning:
      "A rollback gives the target's data up, and restarts the source on its older files. It has no commit",
    dataIsOn: "sending side",
    writes: "paused",
    pausedConsumers: "stopped by the move",
    recover: "finish or undo",
    // The rollback is then planned again, because the target's hosts may be back.
    up: "undo",
    next: "up",
  },
  committing: {
    meaning:
      "The commit has begun to open the receiving side, or an undo has found that clients have already written there",
    dataIsOn: "receiving side",
    writes: "paused",
    pausedConsumers: "not forwarded",
    recover: "finish",
    up: "finish",
    next: "recover",
  },
  committed: {
    meaning: "The receiving side is open to clients, and only the clean-up remains",
    dataIsOn: "receiving side",
    writes: "continue",
    pausedConsumers: "not forwarded",
    recover: "finish",
    up: "finish",
    next: "up",
  },
  "undoing cutover": {
    meaning: "An undo has begun, and has yet to thaw or restart a server of the sending side",
    dataIsOn: "sending side",
    writes: "may be paused",
    pausedConsumers: "stopped by the move",
    hostsAlone: LEASES_EXPIRE,
    recover: "undo",
    up: "undo",
    next: "recover",
  },
  "undoing pause": {
    meaning: "An undo has released the sending side, and has yet to resume the consumers",
    dataIsOn: "sending side",
    writes: "continue",
    pausedConsumers: "stopped by the move",
    recover: "undo",
    up: "undo",
    next: "up",
  },
  undoing: {
    meaning:
      "An undo has resumed everything that the move had paused, and has yet to remove its preparations",
    dataIsOn: "sending side",
    writes: "continue",
    pausedConsumers: "none",
    recover: "undo if a consumer waits",
    up: "undo",
    next: "up",
  },
  tidying: {
    meaning:
      "An undo has ended, except on hosts of the receiving side that were unreachable. No client needs them",
    dataIsOn: "sending side",
    writes: "continue",
    pausedConsumers: "none",
    recover: "nothing",
    up: "tidy",
    next: "up",
  },
};

export interface ConsumerRule {
  readonly meaning: string;
  /** How its servers reach the side that has the data. */
  readonly reachesData: "directly" | "by forwarding" | "not yet";
  readonly writes: Writes;
  /** What the background recovery does, once no unfinished move is in the way. */
  readonly background: "nothing" | "repoint";
  /** What `pulumi up` does, apart from repairing changed files. `pulumi-zookeeper recover` never repoints. */
  readonly up: "nothing" | "repoint returned hosts" | "repoint";
}

export const CONSUMER_STATES: Readonly<Record<ConsumerStateName, ConsumerRule>> = {
  settled: {
    meaning: "It was repointed after the last finished move, or no finished move has affected it",
    reachesData: "directly",
    writes: "continue",
    background: "nothing",
    up: "nothing",
  },
  deferred: {
    meaning:
      "It was repointed, except on hosts that were down. Finalizing and `pulumi destroy` wait for those",
    reachesData: "directly",
    writes: "continue",
    background: "nothing",
    up: "repoint returned hosts",
  },
  forwarded: {
    meaning: "It works through the forwarded addresses, and its repointing has not finished",
    reachesData: "by forwarding",
    writes: "continue",
    background: "nothing",
    up: "repoint",
  },
  paused: {
    meaning:
      "Its addresses are forwarded, but the move has paused its writers, or its repointing has stopped it",
    reachesData: "by forwarding",
    writes: "paused",
    background: "repoint",
    up: "repoint",
  },
  stopped: {
    meaning: "The move has stopped its servers or, without forwarding, paused its writers",
    reachesData: "not yet",
    writes: "paused",
    background: "repoint",
    up: "repoint",
  },
  "cut off": {
    meaning: "The move has stopped nothing of it, but has taken the data away without forwarding",
    reachesData: "not yet",
    writes: "paused",
    background: "repoint",
    up: "repoint",
  },
  added: {
    meaning: "It was declared after a migration without forwarding, so no run knows which side it uses",
    reachesData: "not yet",
    writes: "may be paused",
    // No run has paused it, and the operator may not have approved its repointing yet.
    background: "nothing",
    up: "repoint",
  },
  resumed: {
    meaning: "It was not forwarded. Its repointing has resumed its writers, but has not finished",
    reachesData: "directly",
    writes: "continue",
    background: "nothing",
    up: "repoint",
  },
};

/** Whether the consumer as a whole has had its repointing, so that nothing waits for it but the end of the migration. */
export function isRepointed(state: ConsumerStateName): boolean {
  return CONSUMER_STATES[state].up !== "repoint";
}

/** Whether the consumer awaits its repointing, and meanwhile has addresses that lead to the data through the forwarding. */
export function isReachingDataByForwarding(state: ConsumerStateName): boolean {
  return CONSUMER_STATES[state].reachesData === "by forwarding";
}

/** Whether a run has stopped the consumer's servers or paused its writers, and nothing has resumed them yet. */
export function hasMoveHaltedWriters(state: ConsumerStateName): boolean {
  return state === "stopped" || state === "paused";
}
