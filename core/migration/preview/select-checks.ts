/**
 * Decides what a preview does with each check step of a plan: run it, only name it as left to `pulumi up`, or omit it. Contacts
 * no host.
 *
 * A kind of step declares in `preview.runs` when it is safe to run:
 *
 * | declaration         | meaning                                    | treatment                                           |
 * | ------------------- | ------------------------------------------ | --------------------------------------------------- |
 * | `always`            | harmless, and needs no earlier step        | run                                                 |
 * | `unlessHostsChange` | harmless, but depends on earlier changes   | run, unless an installation or a change comes first |
 * | `never`             | writes something, or needs earlier results | leave to `up`                                       |
 * | none                | a check that may change a host             | leave to `up`                                       |
 *
 * The write pause begins in the phase `fence`. The preview reports only on the checks before the pause, so it omits all later
 * phases, and takes from `fence` only the checks that declare `always`.
 */
import type { Run } from "../../engine/journal";
import type { Plan, Stage, Step } from "../../engine/step";
import { handlers } from "../session/handlers";

/** The unfinished run of the plan that `up` would resume. */
export type EarlierRun = Pick<Run, "results" | "begunSteps">;

export interface StageWithChecks {
  readonly stage: Stage;
  readonly checks: readonly SelectedCheck[];
}

export interface SelectedCheck {
  readonly step: Step;
  /** What the preview calls the check if it is left to `up`. */
  readonly name: string;
  /** Whether an installation is pending cannot be seen in the plan, so the caller has to find out. */
  readonly treatment: "run" | "run unless an install is pending" | "leave to up";
}

/** Selects no check once the earlier run has paused writes, so that resuming it is not delayed. */
export function selectChecks({ stages }: Pick<Plan, "stages">, earlier?: EarlierRun): StageWithChecks[] {
  if (earlier && hasBegunFence(stages, earlier)) return [];
  const selected: StageWithChecks[] = [];
  let followsChanges = false;
  for (const stage of listStagesThroughFence(stages)) {
    const steps = stage.steps.filter((step) => isStillToRun(step, earlier));
    const checks = steps.map((step) => classifyStep(step, { phase: stage.phase, followsChanges }));
    selected.push({ stage, checks: checks.filter((check) => check !== "omit") });
    // Any step that is not a check may change a host, so that later checks would see another state than the preview does.
    followsChanges ||= !steps.every(isCheck);
  }
  return selected;
}

function hasBegunFence(stages: readonly Stage[], { begunSteps }: EarlierRun): boolean {
  const begunIds = new Set(begunSteps.map(({ id }) => id));
  return stages.some(({ phase, steps }) => phase === "fence" && steps.some(({ id }) => begunIds.has(id)));
}

/** Returns all stages if the plan has no phase `fence`. */
function listStagesThroughFence(stages: readonly Stage[]): readonly Stage[] {
  const lastFenceIndex = stages.findLastIndex(({ phase }) => phase === "fence");
  return lastFenceIndex === -1 ? stages : stages.slice(0, lastFenceIndex + 1);
}

/** A resumed run skips the steps that are done, except those that start something (`startsAgain`). */
function isStillToRun(step: Step, earlier: EarlierRun | undefined): boolean {
  const isDone = earlier?.results.has(step.id);
  return !isDone || step.startsAgain === true;
}

/** Follows the table at the top of this file. */
function classifyStep(
  step: Step,
  { phase, followsChanges }: { readonly phase: Stage["phase"]; readonly followsChanges: boolean },
): SelectedCheck | "omit" {
  const declared = handlers[step.kind]?.preview;
  if (declared?.runs === "always") return { step, name: declared.name, treatment: "run" };
  if (phase === "fence") return "omit";
  if (declared) {
    const canRun = declared.runs === "unlessHostsChange" && !followsChanges;
    return {
      step,
      name: declared.name,
      treatment: canRun ? "run unless an install is pending" : "leave to up",
    };
  }
  // A step with `guardsUndo` makes its check only if the move is undone.
  if (!isCheck(step) || step.guardsUndo) return "omit";
  return { step, name: step.description, treatment: "leave to up" };
}

function isCheck({ role }: Step): boolean {
  return role === "check" || role === "verify";
}
