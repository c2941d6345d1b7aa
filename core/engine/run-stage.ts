/**
 * Runs the steps of one stage concurrently, for `execute.ts`. Each step is journaled as intended, observed in case it is
 * already done, applied, observed again and journaled as done.
 *
 * A failed step fails the run, unless the stage can do without its host (`stage-failure.ts`). The step is then journaled as
 * _deferred_: this run goes on without it, and a later run completes it. In later stages that can do without the host, its
 * steps are deferred without being tried, so that they never run before the step that has failed.
 *
 * The last "done" entry of a stage is written together with the intents of the next stage. Nothing happens between the two,
 * and combining them saves a write to every journal host.
 */
import { CommandFailed, getFailureReason, MigrationError } from "./errors";
import { createHandlerContext, getHandler, getSecondsSince, toError, type PlanPass } from "./execution";
import type { JournalEvent } from "./journal";
import { emitStepEvent, formatHostCount, showWhileRunning } from "./progress";
import { SilenceWatch } from "./silence-watch";
import { canDoWithout, findFatalFailure, isSkipped } from "./stage-failure";
import { listSteps, toleratesDownHosts, type JsonObject, type Stage, type Step } from "./step";
import { StepFailed } from "./step-errors";

/** @throws the stage's first fatal failure, when all its steps have ended */
export async function runStage<Runtime>(pass: PlanPass<Runtime>, stage: Stage): Promise<void> {
  const { journal } = pass;
  // Writes may be paused in these stages, so the journal does not wait for more hosts than a majority.
  const isUrgent = stage.phase === "fence" || stage.phase === "cutover" || stage.defersSickHosts === true;
  const intents = stage.steps.map(({ id }): JournalEvent => ({ event: "intent", step: id }));
  await journal.write(intents, { isUrgent });

  const skippedSteps = stage.steps.filter((step) => isSkipped(pass, stage, step));
  if (stage.defersSickHosts) for (const { host } of skippedSteps) pass.sickHosts?.defer(host);
  const stepsToRun = stage.steps.filter((step) => !skippedSteps.includes(step));
  const failures = await runSteps(pass, stepsToRun, { isUrgent, apply: createStepApplier(pass, stage) });

  const fatalFailure = await findFatalFailure(pass, stage, failures);
  if (fatalFailure) {
    await journal.flush();
    throw fatalFailure;
  }
  const defer = (step: Step, reason: string) => deferStep(pass, stage, { step, reason });
  for (const step of skippedSteps) defer(step, "an earlier step on this host was deferred");
  for (const failure of failures.filter((error) => error instanceof StepFailed)) {
    pass.toleratedFailures.push(failure);
    if (stage.defersSickHosts) pass.sickHosts?.defer(failure.failed.host, failure.cause);
    defer(failure.failed, getFailureReason(failure.cause));
  }
}

type StepApplier = (step: Step) => Promise<StepOutcome>;

/** In a stage that defers sick hosts, the applier gives up on a silent host. */
function createStepApplier<Runtime>(pass: PlanPass<Runtime>, stage: Stage): StepApplier {
  const { sickHosts } = pass;
  if (!stage.defersSickHosts || !sickHosts) return (step) => applyUnlessDone(pass, step);

  const failedSteps: Step[] = [];
  const watch = new SilenceWatch<Step>({
    maxSilenceMs: stage.maxSilenceMs,
    probe: (step) => sickHosts.probe(step),
    canDoWithout: (steps) => canDoWithout(pass, stage, [...failedSteps, ...steps]),
  });
  return async (step) => {
    try {
      return await watch.run(step, (abandoned) =>
        applyUnlessDone({ ...pass, runtime: sickHosts.limitRuntime(step, abandoned) }, step),
      );
    } catch (error) {
      failedSteps.push(step);
      throw error;
    }
  };
}

/** @returns the errors of the steps that have failed, once all steps have ended */
async function runSteps<Runtime>(
  pass: PlanPass<Runtime>,
  steps: readonly Step[],
  { isUrgent, apply }: { readonly isUrgent: boolean; readonly apply: StepApplier },
): Promise<Error[]> {
  const runningSteps = new Set(steps);
  const runAndJournal = async (step: Step) => {
    const doneEvent = await runStep(pass, step, apply).finally(() => runningSteps.delete(step));
    // A "done" entry is normally written at once, so that it survives if this process is killed while the other steps run.
    // Each write takes a round trip to the hosts, though, so in two cases the entry waits for the next write, which is
    // usually that of the next stage's intents: after the stage's last step, because that write follows immediately, and
    // in an urgent stage, because clients are waiting.
    const isLastToFinish = runningSteps.size === 0;
    if (isLastToFinish || isUrgent) pass.journal.buffer([doneEvent]);
    else await pass.journal.write([doneEvent]);
  };
  const outcomes = await Promise.allSettled(steps.map(runAndJournal));
  return outcomes.filter((outcome) => outcome.status === "rejected").map(({ reason }) => toError(reason));
}

function deferStep<Runtime>(
  pass: PlanPass<Runtime>,
  stage: Stage,
  { step, reason }: { readonly step: Step; readonly reason: string },
): void {
  pass.journal.buffer([{ event: "deferred", step: step.id, reason }]);
  if (!isSkipped(pass, stage, step))
    pass.progress.log(`${step.host}  deferred "${step.description}": ${reason}`);
  if (toleratesDownHosts(stage)) pass.deferredConsumerSteps.push(step);
  else pass.deferredHosts.add(step.host);
}

/** Runs one step, and reports its progress or journals its failure. @returns its "done" event, for the caller to journal */
async function runStep<Runtime>(
  pass: PlanPass<Runtime>,
  step: Step,
  apply: StepApplier,
): Promise<JournalEvent> {
  const { plan, journal, progress, results } = pass;
  const startedAt = performance.now();
  const stopShowing = showWhileRunning(progress, step);
  try {
    const { state, found, result } = await apply(step);
    results.set(step.id, result);
    const hostCount = formatHostCount(listSteps(plan), step, ({ id }) => results.has(id));
    emitStepEvent(progress, { step, state, plan, seconds: getSecondsSince(startedAt), result }, hostCount);
    return { event: "done", step: step.id, found, result };
  } catch (thrown) {
    const error = toError(thrown);
    const host = error instanceof CommandFailed ? error.host : undefined;
    const result = pass.partialResults.get(step.id);
    await journal.write([{ event: "failed", step: step.id, reason: error.message, host, result }]);
    if (error instanceof StepFailed) throw error;
    throw error instanceof MigrationError ? new StepFailed(step, error) : error;
  } finally {
    stopShowing();
  }
}

interface StepOutcome {
  readonly state: "done" | "already done";
  /** What the step last observed, in words. */
  readonly found: string;
  readonly result: JsonObject;
}

/**
 * Skips the step if its host shows that it is already done. Otherwise applies it, and verifies that it has had its
 * effect.
 */
async function applyUnlessDone<Runtime>(pass: PlanPass<Runtime>, step: Step): Promise<StepOutcome> {
  const handler = getHandler(pass, step);
  const context = {
    ...createHandlerContext(pass, step, pass.results),
    setPartialResult: (result: JsonObject) => void pass.partialResults.set(step.id, result),
  };
  if (canTrustFirstObservation(step, pass)) {
    const before = await handler.observe(context);
    if (before.done) return { state: "already done", found: before.found, result: before.result ?? {} };
  }
  const result = await handler.apply(context);
  const after = await handler.observe({ ...context, applied: true });
  if (!after.done) {
    const text = `did not have the expected effect: ${after.found}. Check whether something else on the host reverses this change.`;
    throw new StepFailed(step, new MigrationError("step-without-effect", text));
  }
  return { state: "done", found: after.found, result: result ?? after.result ?? {} };
}

/**
 * Whether a step that looks done before it is applied really is done.
 *
 * A run _starts over_ from its first stage if earlier work is no longer in effect, for example because somebody has
 * restarted a server that the run had stopped (`resume.ts`). The files of the first attempt are then outdated, but still
 * on the hosts, and would make the steps that wrote them look done. So every step is applied again, except those that
 * observe the present state of a host, such as "the server is stopped". Those are the steps whose effect must last,
 * either to the end of the plan (`lasting`) or until a later step begins (`holdsUntil`).
 */
function canTrustFirstObservation(step: Step, { startedOver }: { readonly startedOver: boolean }): boolean {
  const observesLiveState = step.lasting === true || step.holdsUntil !== undefined;
  return !startedOver || observesLiveState;
}
