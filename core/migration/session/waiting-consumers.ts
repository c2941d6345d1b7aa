/**
 * Tracks whether any consumer cannot write, for the pause indicator in the terminal's last line. A consumer's pause begins in
 * the migration's resource and ends in the consumer's own resource, so neither resource's progress covers it.
 *
 * The journal has the same information, but is too slow to evaluate several times a second. So this file follows the steps as
 * they finish, and the journal corrects the result when an operation begins and ends. `consumer-pause-steps.ts` says what a
 * step means for a consumer.
 *
 * | consumer     | how the move affects it                   | waits from               | waits until                   |
 * | ------------ | ----------------------------------------- | ------------------------ | ----------------------------- |
 * | paused       | stops it, or cuts it off                  | a step that stops writes | it is repointed               |
 * | suspended    | stops only its coordinator                | the end of its lease     | it is repointed               |
 * | reconnecting | forwards its connections to the new hosts | a step that stops writes | its checks find it writable   |
 *
 * The *lease* is the consumer's own, and is unrelated to that of a frozen ZooKeeper server. For example, Pegasus's replica
 * servers go on serving for some seconds after its meta servers have stopped. If a meta server is back within that time, it
 * renews the lease, and the clients notice nothing.
 */
import type { StepEvent } from "../../engine/progress";
import type { Plan } from "../../engine/step";
import {
  classifyConsumer,
  hasFoundWritable,
  hasPassedEndOfPause,
  hasReconnected,
  hasRenewedLease,
  hasStoppedWrites,
  hasUndoneStartOfPause,
  readLeaseEnd,
} from "./consumer-pause-steps";

export class WaitingConsumers {
  /** The consumers that the move has paused or suspended, and that are not repointed yet. */
  private awaitingRepointing = new Set<string>();
  /** What the journal had in that set before the current plan. An undo returns to this. */
  private awaitingRepointingBeforePlan: readonly string[] = [];
  /** When the lease of each suspended consumer ends, in milliseconds since the epoch. */
  private readonly leaseEnds = new Map<string, number>();
  /** The forwarded consumers that have not been seen to write since the cutover. */
  private readonly reconnecting = new Set<string>();

  private currentPlan: Plan | undefined;
  /** The events of the steps that the current plan has finished, by step id. */
  private readonly finishedSteps = new Map<string, StepEvent>();

  get isAnyWaiting(): boolean {
    if (this.reconnecting.size > 0) return true;
    return [...this.awaitingRepointing].some((consumer) => !this.hasValidLease(consumer));
  }

  /** @param consumers those that the journal has as paused, which includes the suspended ones */
  setPaused(consumers: readonly string[]): void {
    this.awaitingRepointingBeforePlan = consumers;
    this.awaitingRepointing = new Set(consumers);
  }

  /** @param consumers all consumers of the migration */
  followStep(event: StepEvent, consumers: readonly string[]): void {
    if (event.state === "undone") return this.followUndoneStep(event);
    this.rememberFinishedStep(event);
    const { operation } = event.plan;
    if (operation.kind === "move") {
      for (const consumer of consumers) this.followMoveStep(event, consumer);
    } else if (operation.kind === "repoint") {
      this.followRepointingStep(event, operation.consumer);
    }
  }

  private followUndoneStep(event: StepEvent): void {
    this.reconnecting.clear();
    // Steps are undone in reverse order, so the plan's pause is over once the stage that began it is undone.
    if (hasUndoneStartOfPause(event)) this.awaitingRepointing = new Set(this.awaitingRepointingBeforePlan);
  }

  private rememberFinishedStep(event: StepEvent): void {
    if (event.plan !== this.currentPlan) this.finishedSteps.clear();
    this.currentPlan = event.plan;
    this.finishedSteps.set(event.step.id, event);
  }

  private followMoveStep(event: StepEvent, consumer: string): void {
    switch (classifyConsumer(event.plan, consumer)) {
      case "paused":
        if (hasStoppedWrites(event)) this.awaitingRepointing.add(consumer);
        return;
      case "suspended": {
        const leaseEnd = readLeaseEnd(event, consumer);
        if (leaseEnd === undefined) return;
        this.awaitingRepointing.add(consumer);
        this.leaseEnds.set(consumer, leaseEnd);
        return;
      }
      case "reconnecting":
        if (hasReconnected(event.plan, consumer, this.finishedSteps)) this.reconnecting.delete(consumer);
        else if (hasStoppedWrites(event)) this.reconnecting.add(consumer);
        return;
    }
  }

  private followRepointingStep(event: StepEvent, consumer: string): void {
    const isLeaseRenewedInTime = hasRenewedLease(event) && this.hasValidLease(consumer);
    const isPauseOver = isLeaseRenewedInTime || hasPassedEndOfPause(event, this.finishedSteps);
    if (isPauseOver) {
      this.awaitingRepointing.delete(consumer);
      this.leaseEnds.delete(consumer);
    }
    if (isPauseOver || hasFoundWritable(event)) this.reconnecting.delete(consumer);
  }

  private hasValidLease(consumer: string): boolean {
    const leaseEnd = this.leaseEnds.get(consumer);
    return leaseEnd !== undefined && new Date().getTime() < leaseEnd;
  }
}
