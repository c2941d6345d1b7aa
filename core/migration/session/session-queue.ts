/**
 * Lets the sessions of one process run one at a time, in the order in which they ask. Pulumi may work on several resources
 * concurrently, and each of their sessions needs the migration's lock.
 */
import type { SessionState } from "../../zookeeper/steps/definition/runtime";

interface Turn {
  readonly state: SessionState;
  /** Lets the session begin. */
  readonly begin: () => void;
}

export class SessionQueue {
  /** The first turn is that of the running session, and the others wait. */
  private readonly turns: Turn[] = [];

  /**
   * Waits until the earlier sessions have ended.
   * @returns the function that ends this session's turn, which must be called exactly once
   */
  async takeTurn(state: SessionState): Promise<() => void> {
    await new Promise<void>((begin) => {
      this.turns.push({ state, begin });
      if (this.turns.length === 1) begin();
    });
    return () => this.endTurn();
  }

  private endTurn(): void {
    this.turns.shift();
    this.turns[0]?.begin();
  }

  /** Whether a session is running or waiting for its turn. */
  get isBusy(): boolean {
    return this.turns.length > 0;
  }

  /**
   * Whether the running session is about to pin servers in a cutover, or has pinned them. A pinned server does not
   * resume by itself, so writes would stay paused if this process exited now.
   */
  get isInPinWindow(): boolean {
    return this.turns[0]?.state.isInPinWindow === true;
  }
}
