/**
 * Applies what the user has changed since a run was planned. Pure.
 *
 * Steps that are still to be done or undone use the user's current commands and time limits, because a command that
 * failed once would fail again. Everything else in a step stays as planned, because it says what was done, and where.
 * If the arguments now ask for something else, the run is not continued. It is undone and planned again.
 *
 * To find the changes, we plan again from the arguments alone. So every argument that reaches a step counts.
 * `trust.ts` checks what is left before a step runs.
 */
import type { ConsumerArgs } from "../../consumers/driver";
import { declaredBy } from "../../consumers/drivers";
import { MigrationError } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import { withSteps } from "../../engine/journal";
import type { Operation } from "../../engine/operation";
import { fingerprint } from "../../engine/plan-text";
import type { Json, JsonObject, Step } from "../../engine/step";
import { isDefined } from "../../zookeeper/define-step";
import type { MigrationArgs } from "../args";
import { argumentsOf } from "../args";
import { handlers } from "../session/handlers";
import { possibleSteps, stepsBeside } from "../plan/possible-steps";
import { planOperationOffline } from "../plan/offline";

/** Names of step arguments that say how something is done, in the user's own words. */
const HOW = ["start", "stop", "restart", "command", "undo", "shell", "user", "timeoutSeconds"];
/** The part of such an argument that was found out on the hosts: which meta servers a shell may ask. */
const FOUND = "metas";

/** The fingerprint of what the arguments ask for, without how it is done. */
export function fingerprintOf(desired: MigrationArgs, operation: Operation): string {
  const asked = planOperationOffline(desired, operation).stages.flatMap(({ steps }) =>
    steps.map(({ id, host, kind, args }) => {
      const what = Object.entries(args).filter(([name]) => !HOW.includes(name));
      return { id, host, kind, args: Object.fromEntries(what) };
    }),
  );
  // Steps only name the ensembles, and do not have the roots.
  const places = [desired.source, desired.target].map(({ dataDir, dataLogDir = dataDir }) => [
    dataDir,
    dataLogDir,
  ]);
  const consumers = desired.consumers
    .filter(({ name }) => operation.kind !== "repoint" || name === operation.consumer)
    // If a command should have stopped the writers and did not, the corrected one must run.
    .map((one: ConsumerArgs) => [
      declaredBy(one).choices,
      operation.kind === "move" ? one.writers?.pause : [],
    ]);
  const { strategy } = desired;
  const roots = typeof strategy !== "string" && strategy.kind === "tree" ? strategy.roots : [];
  return fingerprint([asked, places, roots, consumers]);
}

/** The run with its steps as they would be carried out, or undone, with the current arguments. */
export function corrected(run: Run, desired: MigrationArgs): Run {
  const possible = possibleSteps(desired, run.plan.operation);
  const args = argumentsOf(desired);
  return withSteps(run, (step) => {
    const handler = handlers[step.kind];
    if (isDefined(handler)) return described(step, () => handler.describe(step, args));
    const today = possible.find(({ id, kind }) => id === step.id && kind === step.kind);
    if (today) return correct(step, today);
    // It was planned because of a fact. Other steps have the commands for the same server.
    return stepsBeside(desired, possible, step.host)
      .filter((other) => portOf(step) !== undefined && portOf(other) === portOf(step))
      .reduce(correct, step);
  });
}

/** A step that cannot be described keeps its words. `trust.ts` does not let it run. */
function described(step: Step, describe: () => Pick<Step, "says" | "undo">): Step {
  try {
    const texts = describe();
    return { ...step, ...texts, undo: step.undo === undefined ? undefined : (texts.undo ?? "nothing") };
  } catch (error) {
    if (error instanceof MigrationError) return step;
    throw error;
  }
}

function portOf({ args }: Step): Json | undefined {
  return args["clientPort"] ?? args["port"];
}

function correct(step: Step, today: Step): Step {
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
