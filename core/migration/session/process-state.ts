/**
 * The state that outlasts a session, and lasts as long as the provider's process or the CLI's. One `pulumi up` runs a session for
 * each resource, and they share what they have learned here.
 */
import type { ChildProcess } from "node:child_process";
import { hostname, userInfo } from "node:os";
import type { Entry } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import { createSerialQueue } from "../../engine/serial-queue";
import type { StepDescriber } from "../../engine/stored-plan";
import type {
  DiscoveredEnsemble,
  DiscoveredExisting,
  DiscoveredTarget,
} from "../../zookeeper/discovery/complete";
import type { SessionState } from "../../zookeeper/steps/definition/runtime";
import type { WaitingConsumers } from "./waiting-consumers";

/** The state that the current command requests. */
export interface RequestedState {
  readonly consumers: readonly string[];
  readonly abandonedConsumers?: readonly string[];
  /** The side that repeating the command would make active. An unfinished move may have a different destination. */
  readonly active: ActiveSide;
}

/** What this process knows of one migration's journal, so that it can say in its last line whether writes are paused. */
export interface KnownJournal extends RequestedState {
  /** When this process opened its first session for the migration, in ISO 8601. */
  readonly since: string;
  entries: readonly Entry[];
  /** Supplies the steps' roles, on which a consumer's state depends, and which the journal does not store. */
  readonly describe?: StepDescriber;
  /** Whether another process has written to the journal since this one first read it. */
  isOvertaken?: boolean;
  /** Whether such a process has planned the latest move or repointing, perhaps from newer arguments. */
  hasForeignPlan?: boolean;
  /**
   * Whether a consumer's repointing has failed, and was not just interrupted. No recovery process may then try it again
   * when this process exits.
   */
  hasFailedRepointing?: boolean;
  /** Absent while a session runs, and after one that has succeeded and so has verified its outcome. */
  observed?: ObservedWrites;
}

/** What clients get at their addresses. */
export interface ObservedWrites {
  /** The side that should serve them. */
  readonly side: ActiveSide;
  readonly state: "serving" | "paused" | "unknown";
  /** The forwarded addresses at which that side does not answer, although it serves at its own. */
  readonly silent?: readonly string[];
}

/** The values that `discovery/discover.ts` has found on the hosts, for the arguments that the user has left out. */
export interface Discovery {
  readonly source: DiscoveredExisting & DiscoveredEnsemble;
  readonly target: DiscoveredTarget;
  /** Whether values were added for hosts that the saved ones do not name. */
  readonly isAmended?: true;
}

export class ProcessState {
  /** What the sessions have read and written, by migration id. See `last-line.ts`. */
  readonly journals = new Map<string, KnownJournal>();
  /**
   * The values that are saved on the hosts, so that repointing does not read them again during the write pause. The key is
   * the `getCacheKey` of `discovery/ids.ts`.
   */
  readonly discoveries = new Map<string, { readonly journalId: string; readonly discovery: Discovery }>();
  /** The consumers' commands that have passed the check of `declared-consumers/trusted-commands.ts`. */
  readonly trustedCommands = new Set<string>();
  /** Aborted when the operator cancels the Pulumi command. */
  readonly cancellation = new AbortController();
  /** The path of the recovery process's program. Only the provider sets it, and without it no such process is started. */
  recoveryProgram?: string;
  /** The recovery processes that will act when this process exits, by migration id. */
  readonly waitingRecoveries = new Map<string, ChildProcess>();
  /** The consumers that cannot write at present, by migration id. */
  readonly waitingConsumers = new Map<string, WaitingConsumers>();

  private readonly queue = createSerialQueue();
  private pendingSessions = 0;
  private running?: SessionState;

  /** Whether a session is running or waiting for its turn. */
  get isBusy(): boolean {
    return this.pendingSessions > 0;
  }

  /** Whether a consumer of any migration cannot write. */
  get isAnyConsumerWaiting(): boolean {
    return [...this.waitingConsumers.values()].some(({ isAnyWaiting }) => isAnyWaiting);
  }

  /**
   * Whether the running session is about to pin servers in a cutover, or has pinned them. A pinned server does not
   * resume by itself, so writes would stay paused if this process exited now.
   */
  get isInPinWindow(): boolean {
    return this.running?.isInPinWindow === true;
  }

  /**
   * Waits until the earlier sessions have ended, because Pulumi may work on several resources concurrently.
   * @returns the function that ends this session's turn
   */
  takeTurn(state: SessionState): Promise<() => void> {
    this.pendingSessions++;
    return new Promise((beginTurn) => {
      // The queued task lasts until the caller invokes `endTurn`, which keeps the later sessions waiting.
      void this.queue(async () => {
        this.running = state;
        await new Promise<void>((endTurn) => beginTurn(endTurn));
        this.running = undefined;
        this.pendingSessions--;
      });
    });
  }
}

const processState = new ProcessState();

export function getProcessState(): ProcessState {
  return processState;
}

/** Identifies this process in the lock and in the journal. */
export function formatProcessIdentity(): string {
  return `${userInfo().username}@${hostname()}, pid ${process.pid}, since ${new Date().toISOString()}`;
}
