/**
 * Follows the events of a run, to tell the progress output two things: whether writers are waiting now, and whether the output
 * still owes the line `WRITES RESUMED`.
 *
 * A run keeps writers waiting in two ways, which can overlap:
 * - A whole *phase* blocks writes, for example because it has stopped a consumer. That pause lasts until the next phase begins.
 * - A *step* reports that writes are paused, and later that they have resumed, as each attempt at a cutover does.
 *
 * The line is owed from the beginning of a pause until somebody reports its end. That can be later than the pause's last phase,
 * as in this sequence:
 *
 * | after this event                            | `isPaused` | `owesResumeLine` |
 * | ------------------------------------------- | ---------- | ---------------- |
 * | a phase begins that blocks writes           | yes        | yes              |
 * | a step pauses writes, and then resumes them | yes        | yes              |
 * | a phase begins that does not block writes   | no         | yes              |
 * | the final verification finds writes working | no         | no               |
 */
import type { PhaseEvent } from "../../engine/progress";

export class PauseTracker {
  private isPausedByPhase = false;
  private isPausedByStep = false;
  /** Whether a phase has blocked writes, or a step's pause has outlasted its phase, and nobody has reported the end. */
  private isEndUnreported = false;

  get isPaused(): boolean {
    return this.isPausedByPhase || this.isPausedByStep;
  }

  get owesResumeLine(): boolean {
    return this.isPausedByStep || this.isEndUnreported;
  }

  beginPhase({ phase, blocksWrites = false }: PhaseEvent): void {
    const wasPausedByStep = this.isPausedByStep;
    this.isPausedByPhase = blocksWrites;
    // A step's pause ends with the phase that has reported it, unless the run has failed there and is now being undone.
    this.isPausedByStep = wasPausedByStep && phase === "undo";

    if (blocksWrites || wasPausedByStep) {
      this.isEndUnreported = true;
    } else if (phase === "clean up") {
      // The move has finished, and owes no line. Each consumer that is still stopped will report the end of its own pause.
      this.isEndUnreported = false;
    }
  }

  /** A step has reported that writes are paused. */
  beginStepPause(): void {
    this.isPausedByStep = true;
  }

  /** Writes were reported to work again. */
  endPause(): void {
    if (this.isPausedByStep) {
      // Only the step's pause ends, as when an attempt at the cutover is aborted. A consumer that the phase has stopped waits on.
      this.isPausedByStep = false;
    } else {
      this.isPausedByPhase = false;
    }
    this.isEndUnreported = this.isPausedByPhase;
  }
}
