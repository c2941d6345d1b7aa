/**
 * Follows the events of a run, to know at each progress line whether writers are waiting. A run keeps them waiting in two ways,
 * which can overlap:
 * - A whole *phase* blocks writes, for example because it has stopped a consumer.
 * - A *step* reports that writes are paused, and later that they have resumed, as each attempt at a cutover does.
 *
 * | event                                 | paused by the phase       | paused by a step                |
 * | ------------------------------------- | ------------------------- | ------------------------------- |
 * | a phase begins                        | if it blocks writes       | no, unless the phase is an undo |
 * | a step pauses writes                  | unchanged                 | yes                             |
 * | writes resume after a step's pause    | unchanged                 | no                              |
 * | writes resume without a step's pause  | no                        | no                              |
 */
import type { PhaseEvent } from "../../engine/progress";

export class PauseTracker {
  private isPausedByPhase = false;
  private isPausedByStep = false;
  /** Whether a pause was shown, and no line has said yet that it is over. */
  owesResumeLine = false;

  get isPaused(): boolean {
    return this.isPausedByPhase || this.isPausedByStep;
  }

  beginPhase({ phase, blocksWrites = false }: PhaseEvent): void {
    if (blocksWrites || this.isPausedByStep) {
      this.owesResumeLine = true;
    } else if (phase === "clean up") {
      // The move has finished. Each consumer that is still stopped will report the end of its own pause.
      this.owesResumeLine = false;
    }
    this.isPausedByPhase = blocksWrites;
    // A step's pause ends with the phase that has reported it, unless the run has failed there and is being undone.
    if (phase !== "undo") this.isPausedByStep = false;
  }

  /** A step has reported that writes are paused. */
  beginStepPause(): void {
    this.isPausedByStep = true;
    this.owesResumeLine = true;
  }

  /** Writes were reported to work again. */
  endPause(): void {
    if (this.isPausedByStep) {
      // For example, an attempt at the cutover was aborted. A consumer that the phase has stopped goes on waiting.
      this.isPausedByStep = false;
      this.owesResumeLine = this.isPausedByPhase;
    } else {
      this.isPausedByPhase = false;
      this.owesResumeLine = false;
    }
  }
}
