/**
 * Executes, resumes and undoes plans for a session, by handing the engine the session's hosts, journal and step handlers. A run
 * that was read from the hosts may be forged, so it is validated first. `Session` in `session.ts` documents the public methods.
 */
import { randomBytes } from "node:crypto";
import { isHostDown } from "../../consumers/down-hosts";
import { execute } from "../../engine/execute";
import type { Execution } from "../../engine/execution";
import { computeFingerprint } from "../../engine/fingerprint";
import { formatRun, Journal, reconstructRuns, type JournalStore, type Run } from "../../engine/journal";
import type { Plan, Step } from "../../engine/step";
import { toStoredPlan, type StepDescriber } from "../../engine/stored-plan";
import { revertToStandby, undoRun } from "../../engine/undo";
import type { IsTrusted } from "../../journal/copy-policy";
import { applyAcceptedLoss, type AcceptedLoss } from "../../zookeeper/steps/definition/arguments";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { findRecordedTraits } from "../inputs/traits";
import { getOperationHandlers } from "./handlers";
import type { Caller } from "./progress";

export type RunOptions = Pick<Execution<RuntimeContext>, "afterRelease">;

/** Validates runs that were read from the hosts. See `session/check-run.ts`. */
export interface RunValidator {
  /** Supplies what the journal does not store of a step, such as its description. */
  readonly describe?: StepDescriber;
  /** Decides which entries may be copied to the hosts that lack them. */
  readonly isTrusted: IsTrusted;
  /** @throws Refusal if a remaining step does not match the arguments */
  checkResume(run: Run): void;
  /** @returns the run to undo, and the steps that are skipped because their hosts were removed from the arguments */
  checkUndo(run: Run): { readonly run: Run; readonly skipped: readonly Step[] };
}

export interface ResumeOptions extends RunOptions {
  /** The kinds of step that are left out. @default none */
  readonly skippedKinds?: readonly string[];
}

interface PlanRunnerOptions {
  readonly runtime: RuntimeContext;
  readonly caller: Caller;
  readonly store: JournalStore;
  /** Identifies this process in the journal. */
  readonly owner: string;
  readonly trust: RunValidator;
}

export class PlanRunner {
  /** The fingerprints of this session's own plans. They need no validation, so a failed move can always be undone. */
  private readonly ownPlans = new Set<string>();

  constructor(private readonly options: PlanRunnerOptions) {}

  async readRuns(): Promise<Run[]> {
    const { store, trust } = this.options;
    return reconstructRuns(await store.read(), trust.describe);
  }

  async run(newPlan: Plan, options?: RunOptions): Promise<Run> {
    const { store, owner } = this.options;
    const id = createRunId();
    const runs = await this.readRuns();
    const plan = { ...newPlan, sourceTraits: newPlan.sourceTraits ?? findRecordedTraits(runs) };
    this.ownPlans.add(computeFingerprint(toStoredPlan(plan)));
    const journal = await Journal.begin(store, { run: id, owner, plan, number: runs.length }, getCurrentTime);
    await execute({ ...options, ...this.buildExecution(plan), journal });
    return this.rereadRun(id);
  }

  async resume(run: Run, { skippedKinds = [], ...options }: ResumeOptions = {}): Promise<Run> {
    const { trust, caller } = this.options;
    if (!this.isOwnPlan(run)) trust.checkResume(run);
    caller.log(`resuming: ${formatRun(run)}`);
    const stages = run.plan.stages
      .map((stage) => ({ ...stage, steps: stage.steps.filter(({ kind }) => !skippedKinds.includes(kind)) }))
      .filter(({ steps }) => steps.length > 0);
    return this.executeRest({ ...run, plan: { ...run.plan, stages } }, options);
  }

  /** Appends the rest of a move to the run of a standby, which has copied the data in advance, and executes it. */
  async continueStandby(standby: Run, plan: Plan): Promise<Run> {
    const { trust, caller, owner } = this.options;
    trust.checkResume(standby);
    caller.log(`continuing the standby: ${formatRun(standby)}`);
    const number = (await this.readRuns()).length;
    await this.resumeJournal(standby).extend({ owner, plan, number });
    return this.executeRest(await this.rereadRun(standby.id));
  }

  revertToStandby(run: Run): Promise<boolean> {
    const { trust, runtime, caller } = this.options;
    return revertToStandby(trust.checkUndo(run).run, {
      journal: this.resumeJournal(run),
      handlers: getOperationHandlers(run.plan.operation),
      runtime,
      progress: caller,
    });
  }

  async undoRun(recorded: Run, accepted?: AcceptedLoss): Promise<void> {
    const { trust, runtime, caller } = this.options;
    const { run, skipped } = this.isOwnPlan(recorded)
      ? { run: recorded, skipped: [] }
      : trust.checkUndo(recorded);
    for (const { host, id } of skipped)
      caller.log(`${host}  ${JSON.stringify(id)} is not undone: this host was removed from the arguments`);
    await undoRun(run, {
      journal: this.resumeJournal(run),
      handlers: getOperationHandlers(run.plan.operation),
      runtime: applyAcceptedLoss(runtime, accepted),
      progress: caller,
    });
  }

  /** Journals a step as undone without running its undo. Only for a step that is known to have had no effect. */
  withdrawStep(run: Run, { id }: Step): Promise<void> {
    return this.resumeJournal(run).write([{ event: "undone", step: id }]);
  }

  private async executeRest(run: Run, options?: RunOptions): Promise<Run> {
    await execute({
      ...options,
      ...this.buildExecution(run.plan),
      journal: this.resumeJournal(run),
      earlier: run,
    });
    return this.rereadRun(run.id);
  }

  /** Returns what a new and a resumed execution of the plan have in common. */
  private buildExecution(plan: Plan) {
    const { runtime, caller } = this.options;
    return {
      plan,
      handlers: getOperationHandlers(plan.operation),
      runtime,
      progress: caller,
      cancelled: caller.cancelled,
      isHostDown: (host: string) => isHostDown(runtime, host),
    };
  }

  private resumeJournal(run: Run): Journal {
    return Journal.resume(this.options.store, run, getCurrentTime);
  }

  private async rereadRun(id: string): Promise<Run> {
    const run = (await this.readRuns()).find((candidate) => candidate.id === id);
    if (!run) throw new Error(`run ${id} vanished from the journal`);
    return run;
  }

  private isOwnPlan({ entries: [first] }: Run): boolean {
    return first?.event === "begin" && this.ownPlans.has(computeFingerprint(first.plan));
  }
}

/** Returns an id such as `20261128T011022345Z-9f3c1a`. */
function createRunId(): string {
  return `${getCurrentTime().toISOString().replace(/[-:.]/g, "")}-${randomBytes(3).toString("hex")}`;
}

function getCurrentTime(): Date {
  return new Date();
}
