/**
 * Applies what the user has changed since a run was planned. Pure.
 *
 * Steps that are still to be done or taken back use the user's current commands and time limits, because a command that
 * failed once would fail again. Everything else in a step stays as planned, because it says what was done, and where.
 * If the arguments now ask for something else, the run is not continued. It is taken back and planned again.
 *
 * To find the changes, we plan again from the arguments alone. So every argument that reaches a step counts.
 */
import { userCommand } from "../../../command-step";
import type { Run } from "../../../engine/journal";
import type { Operation } from "../../../engine/operation";
import { fingerprint } from "../../../engine/plan-text";
import type { Json, JsonObject, Plan, Step } from "../../../engine/step";
import { stepsOf } from "../../../engine/step";
import { sketchConsumers } from "../../consumers/consumers";
import type { MigrationDesired } from "../desired";
import { repointStages } from "../plan/consumer-stages";
import { sketchMove } from "../plan/sketch";
import { withVerify } from "../plan/verify";

/** Names of step arguments that say how something is done, in the user's own words. */
const HOW = ["start", "stop", "restart", "stopAgain", "command", "undo", "shell", "user", "timeoutSeconds"];
/** The part of such an argument that was found out on the hosts: which meta servers a shell may ask. */
const FOUND = "metas";

/** The fingerprint of what the arguments ask for, without how it is done. */
export function fingerprintOf(desired: MigrationDesired, operation: Operation): string {
  const asked = sketch(desired, operation).stages.flatMap(({ phase, steps }) =>
    steps.map(({ id, host, kind, args }) => {
      // If a command should have stopped the writers and did not, the corrected one must run.
      const isPause = phase === "fence" && kind === userCommand.kind;
      const what = Object.entries(args).filter(
        ([name]) => !HOW.includes(name) || (isPause && name === "command"),
      );
      return { id, host, kind, args: Object.fromEntries(what) };
    }),
  );
  return fingerprint(asked);
}

/** The run with its steps as they would be carried out, or taken back, with the current arguments. */
export function corrected(run: Run, desired: MigrationDesired): Run {
  const { stages: planned } = sketch(desired, run.plan.operation);
  const today = new Map(planned.flatMap(({ steps }) => steps).map((step) => [step.id, step]));
  const steps = new Map(stepsOf(run.plan).map((step) => [step, correct(step, today.get(step.id))]));
  const now = (step: Step) => steps.get(step) ?? step;
  const stages = run.plan.stages.map((stage) => ({ ...stage, steps: stage.steps.map(now) }));
  return { ...run, plan: { ...run.plan, stages }, begunSteps: run.begunSteps.map(now) };
}

function correct(step: Step, today: Step | undefined): Step {
  if (today?.kind !== step.kind) return step;
  const changed = HOW.filter((name) => name in step.args && today.args[name] !== undefined);
  if (changed.length === 0) return step;
  const args: JsonObject = {
    ...step.args,
    ...Object.fromEntries(changed.map((name) => [name, keepFound(step.args[name], today.args[name])])),
  };
  return {
    ...step,
    args,
    says: retell(step.says, step.args, args),
    undo: step.undo && retell(step.undo, step.args, args),
  };
}

function keepFound(before: Json | undefined, now: Json | undefined): Json | undefined {
  return isObject(before) && isObject(now) && FOUND in before ? { ...now, [FOUND]: before[FOUND] } : now;
}

/** Updates the texts for the reader that repeat some of the commands. */
function retell(text: string, before: JsonObject, now: JsonObject): string {
  return HOW.reduce((told, name) => {
    const [old, current] = [wordsOf(before[name]), wordsOf(now[name])];
    return old === "" ? told : told.replaceAll(old, current);
  }, text);
}

function wordsOf(value: Json | undefined): string {
  if (Array.isArray(value)) return value.map(wordsOf).join("; ");
  if (isObject(value)) return wordsOf(value["run"]);
  return typeof value === "string" ? value : "";
}

function isObject(value: Json | undefined): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function sketch(desired: MigrationDesired, operation: Operation): Pick<Plan, "stages"> {
  if (operation.kind === "move") return sketchMove(desired, operation.to);
  if (operation.kind !== "repoint") return { stages: [] };
  const consumer = sketchConsumers(desired).find((one) => one.consumer.name === operation.consumer);
  if (!consumer) return { stages: [] };
  const stages = repointStages(desired, consumer, operation.to);
  return { stages: withVerify(stages, desired, operation.consumer) };
}
