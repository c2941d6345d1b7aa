/** A stage is a group of steps that run concurrently. The next stage of the plan begins when all of them have ended. */
import type { Phase } from "./phase";
import type { Role, Step } from "./step";

export interface Stage {
  readonly phase: Phase;
  readonly steps: readonly Step[];
  /** Lets the stage succeed without some of its hosts. By default, every step must succeed. */
  readonly quorum?: StageQuorum;
  /**
   * An alternative to `quorum` that excuses only hosts which are down, and no more than this number of each consumer in the
   * whole run. Their steps are journaled as deferred. @default every step must succeed
   */
  readonly maxDownHosts?: number;
  /**
   * Makes `maxDownHosts` also excuse _sick_ hosts: those on which a step fails, and those that give no sign of life for `maxSilenceMs`.
   * It is for stages that paused writers wait for.
   */
  readonly defersSickHosts?: true;
  /** @default 2000 */
  readonly maxSilenceMs?: number;
}

/**
 * A stage succeeds if at least `needs` of `hosts` have completed all their steps in it. The steps of the other hosts,
 * which are unreachable or broken, are then journaled as deferred, for a later run to complete.
 */
export interface StageQuorum {
  /** The hosts that count. Steps on other hosts, such as observers, may be deferred too. */
  readonly hosts: readonly string[];
  readonly needs: number;
  /** On how many reachable hosts a step may fail. @default any number */
  readonly maxBroken?: number;
}

/** The quorum of a stage that the rest of the run does not depend on: any of its steps may be deferred. */
export const BEST_EFFORT: StageQuorum = { hosts: [], needs: 0 };

/**
 * Like {@link BEST_EFFORT}, but the step may fail on only a minority of the reachable hosts. Use it for work that the final
 * verification does not check, where a failure on every host would otherwise go unnoticed.
 */
export function tolerateBrokenMinority(hostCount: number): StageQuorum {
  const largestMinority = Math.max(0, Math.ceil(hostCount / 2) - 1);
  return { ...BEST_EFFORT, maxBroken: largestMinority };
}

export function toleratesDownHosts({ maxDownHosts }: Stage): boolean {
  return maxDownHosts !== undefined;
}

/** @returns undefined for a step that is not a consumer's */
export function getStepConsumer({ params }: Pick<Step, "params">): string | undefined {
  return typeof params["consumer"] === "string" ? params["consumer"] : undefined;
}

/** Builds one stage from each non-empty list of steps. */
export function buildStages(phase: Phase, ...lists: readonly (readonly Step[])[]): Stage[] {
  return lists.filter((steps) => steps.length > 0).map((steps) => ({ phase, steps }));
}

/**
 * Splits a repointing where its consumer's pause ends: after its last stage in the phase `release`, or else before its clean-up.
 * If it has neither, all stages are in the first part.
 */
export function splitAfterRelease(stages: readonly Stage[]): {
  untilRelease: Stage[];
  afterRelease: Stage[];
} {
  const lastRelease = stages.findLastIndex(({ phase }) => phase === "release");
  const firstCleanUp = stages.findIndex(({ phase }) => phase === "clean up");
  let splitIndex = firstCleanUp === -1 ? stages.length : firstCleanUp;
  if (lastRelease !== -1) splitIndex = lastRelease + 1;
  return { untilRelease: stages.slice(0, splitIndex), afterRelease: stages.slice(splitIndex) };
}

/** Whether clients or a consumer may be unable to write once the stage has begun, either at once or after a while. */
export function blocksWrites(stage: Stage): boolean {
  // The clients of a suspended consumer can go on writing until a lease expires.
  const stopsWritesLater = stage.phase === "fence" && hasStepWithRole(stage, "suspend");
  return stopsWritesLater || stopsWritesAtOnce(stage);
}

export function stopsWritesAtOnce(stage: Stage): boolean {
  if (stage.phase === "cutover") return true;
  // The phase `fence` also has stages that only check. The steps that really stop writes have the role `fence`.
  return stage.phase === "fence" && hasStepWithRole(stage, "fence");
}

function hasStepWithRole({ steps }: Stage, role: Role): boolean {
  return steps.some((step) => step.role === role);
}
