/**
 * Carries out every plan, and undoes runs.
 *
 * For each step: write to the journal that it begins, look whether it is done already, apply it, look again, write that
 * it is done. The journal says which step comes next. The hosts say whether earlier steps still hold.
 *
 * Before a run is resumed, somebody may have undone a step that had to last, for example started a stopped server
 * again. Later steps relied on it, so the run starts over from its first step. Files that it left on the hosts earlier
 * no longer count as done. If a server that the run started has stopped since, the run does not start over. It
 * continues from the step that starts this server.
 */
import { HostUnreachable, MigrationError } from "./errors";
import type { Event, Journal, Run } from "./journal";
import type { Progress } from "./progress";
import { emit, show } from "./progress";
import type { Handlers, JsonObject, Phase, Plan, Observation, Stage, Step, StepContext } from "./step";
import { stepsOf } from "./step";

/** A step that failed, or that did not have the expected effect. It has the code of its cause. */
export class StepFailed extends MigrationError {
  constructor(
    readonly failed: Step,
    cause: MigrationError,
  ) {
    const { code, message, problems } = cause;
    super(code, `${failed.host}: ${failed.says}: ${message}`, { cause, problems, step: failed.id });
  }
}

/** Thrown by the undo of a guard ({@link Step.guardsUndo}), once it has left everything as it was before. */
export class CannotUndo extends MigrationError {}

export interface Execution<World> {
  readonly plan: Plan;
  readonly journal: Journal;
  /** The same run, as an earlier process has left it. */
  readonly earlier?: Run;
  readonly handlers: Handlers<World>;
  readonly world: World;
  readonly progress: Progress;
  /** Stops before the first step of this phase. The run stays unfinished. @default carries out the whole plan */
  readonly before?: Phase;
  /** Whether an undo goes on although its guard has failed. @default false */
  readonly acceptDataLoss?: boolean;
}

/** One pass through the stages of a plan. */
interface Pass<World> extends Execution<World> {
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
export async function execute<World>(execution: Execution<World>): Promise<Map<string, JsonObject>> {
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

/**
 * Undoes every step that the run has begun, the latest first.
 *
 * Steps of one stage are undone at the same time: servers that are started one by one would wait for each other.
 * After a failure it goes on, so that one dead host does not keep the others fenced. At the end it throws all failures,
 * except those that can stay as they are (see {@link Handler.canSkipUndo}). Every step gets the results that were
 * written when the steps were done, even if the run has started over since, or was already half undone.
 *
 * @throws CannotUndo, or another error of a guard, before any other step is undone
 */
export async function undoRun<World>(
  run: Run,
  execution: Omit<Execution<World>, "plan" | "earlier">,
): Promise<void> {
  await passGuards(run, execution);
  const failures: Failure[] = [];
  const hasUndo = (step: Step) =>
    step.undo !== undefined && !step.guardsUndo && handlerOf(execution, step).undo !== undefined;
  for (const steps of begunTogether(run).reverse()) {
    const todo = steps.filter(hasUndo);
    if (todo.length === 0) continue;
    const undoing = execution.journal.write(todo.map(({ id }) => ({ event: "undoing", step: id })));
    const one = async (step: Step) => {
      const began = performance.now();
      try {
        await undoing;
        await handlerOf(execution, step).undo?.(contextOf(execution, step, run.found));
        await execution.journal.write([{ event: "undone", step: step.id }]);
        emit(execution.progress, { step, state: "undone", plan: run.plan, seconds: secondsSince(began) });
      } catch (error) {
        failures.push({ step, error: asError(error) });
      }
    };
    await Promise.all(todo.map(one));
  }
  const serious = await withoutSkippable(run, execution, failures);
  if (serious.length > 0) throw new UndoFailed(serious);
  await execution.journal.write([{ event: "end", outcome: "taken back" }]);
}

/** See {@link Step.guardsUndo}. */
async function passGuards<World>(run: Run, execution: Omit<Execution<World>, "plan">): Promise<void> {
  const { journal, progress } = execution;
  for (const step of run.begunSteps.filter(({ guardsUndo, undo }) => guardsUndo && undo !== undefined)) {
    const began = performance.now();
    await journal.write([{ event: "undoing", step: step.id }]);
    try {
      await handlerOf(execution, step).undo?.(contextOf(execution, step, run.found));
      emit(progress, { step, state: "undone", plan: run.plan, seconds: secondsSince(began) });
    } catch (error) {
      if (!execution.acceptDataLoss || !(error instanceof MigrationError)) {
        if (error instanceof CannotUndo) await journal.write([{ event: "kept", because: error.message }]);
        throw error;
      }
      progress.say(`${step.host}  going on, since acceptDataLoss is set, in spite of this: ${error.message}`);
    }
    await journal.write([{ event: "undone", step: step.id }]);
  }
}

interface Failure {
  readonly step: Step;
  readonly error: Error;
}

async function withoutSkippable<World>(
  run: Run,
  execution: Omit<Execution<World>, "plan" | "earlier">,
  failures: readonly Failure[],
): Promise<readonly Failure[]> {
  const judged = await Promise.all(
    failures.map(async (failure) => ({ ...failure, stays: await canSkipUndo(run, execution, failure) })),
  );
  const staying = judged.filter(({ stays }) => stays);
  if (staying.length > 0)
    await execution.journal.write(staying.map(({ step }) => ({ event: "undone", step: step.id })));
  for (const { step, error } of staying)
    execution.progress.say(`${step.host}  could not ${step.undo}; continuing without it: ${error.message}`);
  return judged.filter(({ stays }) => !stays);
}

/** If we cannot find out, the answer is no. */
async function canSkipUndo<World>(
  run: Run,
  execution: Omit<Execution<World>, "plan" | "earlier">,
  { step, error }: Failure,
): Promise<boolean> {
  try {
    const context = contextOf(execution, step, run.found);
    return (await handlerOf(execution, step).canSkipUndo?.(context, error)) ?? false;
  } catch (reason) {
    if (!(reason instanceof MigrationError)) throw reason;
    return false;
  }
}

/** The steps that were begun, by stage, in the order in which the stages began. */
function begunTogether({ plan, begunSteps }: Run): Step[][] {
  const together = new Map<Stage | undefined, Step[]>();
  for (const step of begunSteps) {
    const stage = plan.stages.find(({ steps }) => steps.includes(step));
    together.set(stage, [...(together.get(stage) ?? []), step]);
  }
  return [...together.values()];
}

const WITHOUT_IT =
  "Bring the host back and run the same command again. If it is a consumer's host that is gone for good, remove it from the consumer's arguments first.";

/** Some steps could not be undone. All others were. */
export class UndoFailed extends MigrationError {
  constructor(readonly failures: readonly Failure[]) {
    const each = failures.map(({ step, error }) => `${step.undo ?? step.says}: ${error.message}`);
    const isLost = failures.some(({ error }) => error instanceof HostUnreachable);
    super("undo-failed", [...each, ...(isLost ? [WITHOUT_IT] : [])].join("\n"));
  }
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
async function whereToResume<World>(
  execution: Execution<World>,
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
    const because = `${step.host}: "${step.says}" is no longer in effect: ${observation.found}`;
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

function lookAll<World>(
  execution: Execution<World>,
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

async function runStage<World>(pass: Pass<World>, { steps: todo }: Stage): Promise<void> {
  const { journal } = pass;
  await journal.write(todo.map((step) => ({ event: "intent", step: step.id })));
  let underWay = todo.length;
  const one = async (step: Step) => {
    const done = await runStep(pass, step).finally(() => underWay--);
    if (underWay > 0) await journal.write([done]);
    else journal.note([done]);
  };
  const settled = await Promise.allSettled(todo.map(one));
  const failed = settled.find((one): one is PromiseRejectedResult => one.status === "rejected");
  if (!failed) return;
  await journal.write([]);
  throw failed.reason;
}

/** @returns the entry that says it was done */
async function runStep<World>(pass: Pass<World>, step: Step): Promise<Event> {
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

function contextOf<World>(
  execution: Pick<Execution<World>, "world" | "journal" | "progress">,
  step: Step,
  results: ReadonlyMap<string, JsonObject>,
): StepContext<World> {
  return {
    step,
    world: execution.world,
    run: execution.journal.run,
    applied: false,
    result(stepId) {
      const result = results.get(stepId);
      if (!result) throw new Error(`step "${step.id}" needs the result of "${stepId}", which has none`);
      return result;
    },
    has: (stepId) => results.has(stepId),
    say: (line) => show(execution.progress, `${step.host}  ${line}`),
  };
}

function handlerOf<World>(execution: Pick<Execution<World>, "handlers">, step: Step) {
  const handler = execution.handlers[step.kind];
  if (!handler) throw new Error(`no handler for steps of kind "${step.kind}"`);
  return handler;
}

function secondsSince(began: number): number {
  return (performance.now() - began) / 1000;
}

function asError(error: unknown): Error {
  return error instanceof Error ? error : new Error(String(error));
}
