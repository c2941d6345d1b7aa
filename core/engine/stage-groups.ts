/**
 * Groups a plan's stages for the progress display. Consecutive stages of one phase are announced to the operator together, and
 * the announcement says whether writes are paused. In these examples, `*` marks the first stage that stops writes:
 *
 *     snapshot move   [seed seed] [fence] [fence* fence] [copy] [start] [cutover] [clean up]
 *     announced as                        paused         paused paused  paused
 *
 *     live move       [seed seed] [start] [replicate] [fence] [cutover* cutover] [clean up]
 *
 * That stage always begins a new group, because the `fence` stages before it only check. The live move has no group that is
 * announced as paused: its cutover runs more checks first, and reports the beginning of its pause itself.
 */
import { stopsWritesAtOnce, type Phase, type Stage } from "./step";

export interface StageGroup {
  readonly phase: Phase;
  /** Whether the operator is told that writes are paused when this group begins. */
  readonly announcesPause: boolean;
  readonly stages: [Stage, ...Stage[]];
}

/** Groups the stages from `firstIndex` on, which is where the run begins or resumes. */
export function groupStagesByPhase(stages: readonly Stage[], firstIndex: number): StageGroup[] {
  const pauseIndex = findPauseIndex(stages);
  const groups: StageGroup[] = [];
  for (const [index, stage] of stages.entries()) {
    if (index < firstIndex) continue;
    const { phase } = stage;
    const lastGroup = groups.at(-1);
    if (index === pauseIndex) {
      groups.push({ phase, announcesPause: phase === "fence", stages: [stage] });
    } else if (lastGroup?.phase === phase) {
      lastGroup.stages.push(stage);
    } else {
      const isWithinPause = index > pauseIndex && PHASES_OF_PAUSE.includes(phase);
      groups.push({ phase, announcesPause: isWithinPause, stages: [stage] });
    }
  }
  return groups;
}

/** The phases that a write pause lasts through, once it has begun. */
const PHASES_OF_PAUSE: readonly Phase[] = ["fence", "copy", "start", "cutover"];

/** Returns the index of the first stage that stops writes, or the number of stages if none does. */
function findPauseIndex(stages: readonly Stage[]): number {
  const index = stages.findIndex(stopsWritesAtOnce);
  return index === -1 ? stages.length : index;
}
