/** Undoes a run: first its guards, then every other step that it has begun. */
import { HostUnreachable, MigrationError } from "./errors";
import type { Execution } from "./execution";
import { asError, contextOf, handlerOf, secondsSince } from "./execution";
import type { Event, Run } from "./journal";
import { emit } from "./progress";
import type { Stage, Step } from "./step";

/**
 * Thrown by the undo of a guard ({@link Step.guardsUndo}) that objects. The guard must first revert its own changes.
 */
export class CannotUndo extends MigrationError {}

/**
 * Undoes every step that the run has begun, in reverse order.
 *
 * The steps of a stage are undone concurrently, because servers started one by one would wait for each other. The undo
 * continues after a failure, so that one dead host does not keep the others fenced, and finally throws all failures
 * that cannot be skipped (see {@link Handler.canSkipUndo}). Handlers see the steps' original results, even if the run
 * has since started over or been partly undone.
 *
 * @throws CannotUndo, or another error of a guard, before any other step is undone
 */
export async function undoRun<Runtime>(
  run: Run,
  execution: Omit<Execution<Runtime>, "plan" | "earlier">,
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
  await execution.journal.write([{ event: "end", outcome: "undone" }]);
}

/**
 * Runs the undo of every guard step ({@link Step.guardsUndo}), and throws if one objects, unless data loss is accepted.
 */
export async function passGuards<Runtime>(
  run: Run,
  execution: Omit<Execution<Runtime>, "plan">,
): Promise<void> {
  const { journal, progress } = execution;
  // Journaled only once every guard has passed, because a later guard may still cancel the undo.
  const passed: Event[] = [];
  for (const step of run.begunSteps.filter(({ guardsUndo, undo }) => guardsUndo && undo !== undefined)) {
    const began = performance.now();
    await journal.write([{ event: "undoing", step: step.id }]);
    try {
      await handlerOf(execution, step).undo?.(contextOf(execution, step, run.found));
      emit(progress, { step, state: "undone", plan: run.plan, seconds: secondsSince(began) });
      passed.push({ event: "undone", step: step.id });
    } catch (error) {
      if (!execution.acceptDataLoss || !(error instanceof MigrationError)) {
        if (error instanceof CannotUndo) await journal.write([{ event: "kept", because: error.message }]);
        throw error;
      }
      progress.say(`${step.host}  continuing because acceptDataLoss is set, despite: ${error.message}`);
      passed.push({ event: "undone", step: step.id, lossAccepted: true });
    }
  }
  await journal.write(passed);
}

interface Failure {
  readonly step: Step;
  readonly error: Error;
}

async function withoutSkippable<Runtime>(
  run: Run,
  execution: Omit<Execution<Runtime>, "plan" | "earlier">,
  failures: readonly Failure[],
): Promise<readonly Failure[]> {
  const judged = await Promise.all(
    failures.map(async (failure) => ({ ...failure, stays: await canSkipUndo(run, execution, failure) })),
  );
  const staying = judged.filter(({ stays }) => stays);
  for (const { step, error } of staying)
    if (error instanceof HostUnreachable)
      execution.journal.note([{ event: "deferred", step: step.id, reason: error.reason }]);
  if (staying.length > 0)
    await execution.journal.write(staying.map(({ step }) => ({ event: "undone", step: step.id })));
  for (const { step, error } of staying)
    execution.progress.say(`${step.host}  could not ${step.undo}; continuing without it: ${error.message}`);
  return judged.filter(({ stays }) => !stays);
}

/** Asks the handler whether its failed undo may be skipped. Returns false if that check fails too. */
async function canSkipUndo<Runtime>(
  run: Run,
  execution: Omit<Execution<Runtime>, "plan" | "earlier">,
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

/** Thrown when some steps could not be undone, after all other steps have been undone. */
export class UndoFailed extends MigrationError {
  constructor(readonly failures: readonly Failure[]) {
    const each = failures.map(({ step, error }) => `${step.undo ?? step.description}: ${error.message}`);
    const isLost = failures.some(({ error }) => error instanceof HostUnreachable);
    super("undo-failed", [...each, ...(isLost ? [WITHOUT_IT] : [])].join("\n"));
  }
}
