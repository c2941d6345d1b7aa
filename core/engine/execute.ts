/**
 * Carries out every plan. `undo.ts` undoes a run.
 *
 * For each step: write to the journal that it begins, look whether it is done already, apply it, look again, write that
 * it is done. The journal says which step comes next. The hosts say whether earlier steps still hold.
 *
 * Before a run is resumed, somebody may have undone a step that had to last, for example started a stopped server
 * again. Later steps relied on it, so the run starts over from its first step. Files that it left on the hosts earlier
 * no longer count as done. If a server that the run started has stopped since, the run does not start over. It
 * continues from the step that starts this server.
 */
import { MigrationError } from "./errors";
import type { Execution } from "./execution";
import { asError, contextOf, handlerOf, secondsSince } from "./execution";
import type { Event, Run } from "./journal";
import { emit } from "./progress";
import type { JsonObject, Phase, Observation, Stage, Step } from "./step";
import { stepsOf } from "./step";
import { passGuards } from "./undo";

/** A step that failed, or that did not have the expected effect. It has the code of its cause. */
export class StepFailed extends MigrationError {
  constructor(
    readonly failed: Step,
    cause: MigrationError,
  ) {
    const { code, message, problems } = cause;
    super(code, `${failed.host}: ${failed.description}: ${message}`, { cause, problems, step: failed.id });
  }
}

/** One pass through the stages of a plan. */
interface Pass<Runtime> extends Execution<Runtime> {
  /** The results of the steps that are done. Grows with each step. */
  readonly results: Map<string, JsonObject>;
  /** The run has started over: what looks done on a host may be left from before. */
  readonly startedOver: boolean;
}

/**
 * Carries out the plan, starting where `earlier` ended.
 *
 * Order: find the stage to begin at → for each stage: write intents → look, apply, look → write done → write end.
 * The last "done" of a stage is written together with the intents of the next one. That saves a write to all hosts of
 * the journal, and nothing happens between the two.
 *
 * @throws StepFailed for the first step that failed, when all other steps of its stage have ended.
 */
export async function execute<Runtime>(execution: Execution<Runtime>): Promise<Map<string, JsonObject>> {
  const { plan, journal, earlier } = execution;
  const { from, startedOver } = earlier
    ? await whereToResume(execution, earlier)
    : { from: 0, startedOver: false };
  const passed = new Set(plan.stages.slice(0, from).flatMap((stage) => stage.steps.map((step) => step.id)));
  const results = new Map([...(earlier?.results ?? [])].filter(([step]) => passed.has(step)));
  const pass = { ...execution, results, startedOver };
  let phase: Phase | undefined;
  for (const stage of plan.stages.slice(from)) {
    if (stage.phase === execution.before) {
      await journal.write([]);
      return results;
    }
    if (stage.phase !== phase) execution.progress.begin?.(stage.phase);
    ({ phase } = stage);
    await runStage(pass, stage);
  }
  await journal.write([{ event: "end", outcome: "done" }]);
  return results;
}

/** Whether the run can no longer be undone step by step: the rollback then needs its own plan. */
export function isPastReturn(run: Run): boolean {
  return run.kept === true || run.begunSteps.some((step) => step.pointOfNoReturn === true);
}

/** Every step that may be looked at or applied if the run is resumed. */
export function stepsAhead(run: Run): Step[] {
  return stepsOf({ stages: run.plan.stages.slice(repeatsNothing(run) ? stageReached(run) : 0) });
}

/** Clients already write to the new side, so no earlier step may be repeated. */
function repeatsNothing(run: Run): boolean {
  return run.plan.operation.kind === "move" && isPastReturn(run);
}

/** Index of the first stage that is not done. */
function stageReached({ plan: { stages }, results }: Run): number {
  const unfinished = stages.findIndex((stage) => stage.steps.some((step) => !results.has(step.id)));
  return unfinished === -1 ? stages.length : unfinished;
}

/**
 * The first stage that is not done, or an earlier one if what it started has stopped. If somebody has undone a step
 * that had to last, it is stage 0.
 */
async function whereToResume<Runtime>(
  execution: Execution<Runtime>,
  earlier: Run,
): Promise<{ from: number; startedOver: boolean }> {
  const stages = execution.plan.stages;
  const reached = stageReached(earlier);
  if (repeatsNothing(earlier)) return { from: reached, startedOver: earlier.restarted };
  const begun = new Set(earlier.begunSteps.map(({ id }) => id));
  const holds = (step: Step) =>
    step.lasting ?? (step.holdsUntil !== undefined && !begun.has(step.holdsUntil));
  const passed = stages.slice(0, reached);
  const lasting = passed.flatMap((stage) => stage.steps.filter(holds));
  const checked = await lookAll(execution, earlier, lasting);
  const broken = checked.find(isNotDone);
  if (broken) {
    const { step, observation } = broken;
    const because = `${step.host}: "${step.description}" is no longer in effect: ${observation.found}`;
    const unreachable = checked.filter((one) => one.observation.outOfReach);
    if (unreachable.length > 0) throw cannotStartOver(because, unreachable);
    await passGuards(earlier, execution);
    execution.progress.say(`${because}; starting over`);
    await execution.journal.write([{ event: "rewound", because }]);
    return { from: 0, startedOver: true };
  }
  const started = passed.flatMap((stage) => stage.steps.filter((step) => step.startsAgain === true));
  const ended = (await lookAll(execution, earlier, started)).find(isNotDone);
  const from = ended ? stages.findIndex((stage) => stage.steps.includes(ended.step)) : reached;
  return { from, startedOver: earlier.restarted };
}

/**
 * If the run started over, it would remove what it has copied. It could then not repeat its steps on the missing host.
 */
function cannotStartOver(because: string, unreachable: readonly CheckedStep[]): MigrationError {
  const hosts = unreachable.map(({ step }) => step.host).join(", ");
  return new MigrationError(
    "cannot-start-over",
    `${because}. The run would have to start over, but cannot reach ${hosts}. ` +
      "Bring the host back and run the same command again. Or run pulumi up with the other side active: that keeps what was written there.",
  );
}

interface CheckedStep {
  readonly step: Step;
  readonly observation: Observation;
}

function lookAll<Runtime>(
  execution: Execution<Runtime>,
  { results }: Run,
  steps: readonly Step[],
): Promise<CheckedStep[]> {
  return Promise.all(
    steps.map(async (step) => ({
      step,
      observation: await handlerOf(execution, step).observe(contextOf(execution, step, results)),
    })),
  );
}

function isNotDone({ observation }: CheckedStep): boolean {
  return !observation.done;
}

async function runStage<Runtime>(pass: Pass<Runtime>, { steps: todo, phase }: Stage): Promise<void> {
  const { journal } = pass;
  await journal.write(todo.map((step) => ({ event: "intent", step: step.id })));
  let underWay = todo.length;
  const one = async (step: Step) => {
    const done = await runStep(pass, step).finally(() => underWay--);
    // While clients wait, the steps of a stage share one write.
    if (underWay > 0 && phase !== "fence" && phase !== "switch") await journal.write([done]);
    else journal.note([done]);
  };
  const settled = await Promise.allSettled(todo.map(one));
  const failed = settled.find((one): one is PromiseRejectedResult => one.status === "rejected");
  if (!failed) return;
  await journal.write([]);
  throw failed.reason;
}

/** @returns the entry that says it was done */
async function runStep<Runtime>(pass: Pass<Runtime>, step: Step): Promise<Event> {
  const { journal, progress, results, startedOver } = pass;
  const began = performance.now();
  const handler = handlerOf(pass, step);
  const context = contextOf(pass, step, results);
  try {
    // A step that has to last looks at the present state (a server is stopped), not at files that may be left over.
    const looksAtPresent = step.lasting ?? step.holdsUntil !== undefined;
    const before = startedOver && !looksAtPresent ? LEFT_OVER : await handler.observe(context);
    const applied = before.done ? undefined : await handler.apply(context);
    const after = before.done ? before : await handler.observe({ ...context, applied: true });
    if (!after.done)
      throw new StepFailed(
        step,
        new MigrationError("step-without-effect", `did not have the expected effect: ${after.found}`),
      );
    const result = applied ?? after.result ?? {};
    results.set(step.id, result);
    const state = before.done ? "already done" : "done";
    emit(progress, { step, state, plan: pass.plan, seconds: secondsSince(began) });
    return { event: "done", step: step.id, found: after.found, result };
  } catch (error) {
    const reason = asError(error);
    await journal.write([{ event: "failed", step: step.id, reason: reason.message }]);
    if (reason instanceof StepFailed) throw reason;
    throw reason instanceof MigrationError ? new StepFailed(step, reason) : reason;
  }
}

/** Used instead of a look after the run has started over, so that the step is applied again. */
const LEFT_OVER: Observation = { done: false, found: "left from before the run started over" };
