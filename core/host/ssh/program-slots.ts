/**
 * Limits how many programs run at a time on one SSH connection. A program takes a slot before it starts, and waits in a queue
 * if none is free.
 *
 * The slots also record which programs are idle. An idle program only waits for input, so it may keep running while its
 * connection is in the pool (`connection-pool.ts`).
 */
import type { Deadline } from "../deadline";

/** By default sshd allows ten programs at a time on a connection (MaxSessions). */
const SLOT_COUNT = 8;

export class ProgramSlots {
  private taken = 0;
  private readonly idleSlots = new Set<Slot>();
  /** Each callback ends the wait of one program. */
  private readonly queue: (() => void)[] = [];

  get takenCount(): number {
    return this.taken;
  }

  areAllIdle(): boolean {
    return this.taken === this.idleSlots.size;
  }

  /** Waits for a slot until the deadline. */
  async take(deadline: Deadline, createTimeoutError: () => Error): Promise<Slot> {
    const turn = this.waitForTurn();
    try {
      await deadline.race(turn, createTimeoutError);
    } catch (error) {
      // The request is still in the queue, so its slot is passed on when it comes.
      void turn.then(() => this.passOn());
      throw error;
    }
    return new Slot(this.idleSlots, () => this.passOn());
  }

  /** Lets every waiting program go ahead regardless of the limit, so that each finds out that the connection is lost. */
  endAllWaits(): void {
    for (const endWait of this.queue.splice(0)) endWait();
  }

  private async waitForTurn(): Promise<void> {
    if (this.taken < SLOT_COUNT) {
      this.taken++;
      return;
    }
    await new Promise<void>((resolve) => this.queue.push(resolve));
  }

  /** Gives a slot that has become free to the next waiting program, if there is one. */
  private passOn(): void {
    const endWait = this.queue.shift();
    if (endWait) endWait();
    else this.taken--;
  }
}

export class Slot {
  private isTaken = true;

  constructor(
    private readonly idleSlots: Set<Slot>,
    private readonly onFreed: () => void,
  ) {}

  /** Marks the program as idle or busy. */
  readonly setIdle = (isIdle: boolean): void => {
    if (isIdle && this.isTaken) this.idleSlots.add(this);
    else this.idleSlots.delete(this);
  };

  /** Lets the next program start. May be called more than once. */
  readonly free = (): void => {
    this.idleSlots.delete(this);
    if (this.isTaken) this.onFreed();
    this.isTaken = false;
  };
}
