/** The Pulumi lifecycle of `ZkDataMigration`, which delegates to `operations/move.ts`. */
import { defineProblem, Refusal, MigrationError, type Problem } from "../engine/errors";
import { describeSteps } from "../engine/plan-text";
import { checkNames } from "../migration/preflight/check-consumers";
import { offlineConsumers } from "../migration/state/consumers";
import type { MigrationArgs, WrittenMigration } from "../migration/state/args";
import { readArguments } from "../arguments/read";
import { ensembleId, migrationId } from "../migration/state/args";
import { ROLLBACK_CLOSED } from "../migration/state/next";
import { discoverFinalized, findFinalizedId, restoreMarks } from "../migration/session/finalized";
import { withMigrationSession } from "../migration/session/open";
import { requireVerified } from "../migration/operations/verification";
import { migrationSchema } from "../migration/state/schema";
import { moveData, rollBack } from "../migration/operations/move";
import { planRollbackOffline } from "../migration/plan/offline";
import { activeSideOf, isAsWanted, previewMigration } from "../migration/operations/preview";
import { forwardRoute, isChosen } from "../migration/state/route";
import type { Caller } from "../migration/session/progress";
import { callerOf } from "../migration/session/progress";
import { logged } from "../migration/review/progress-log";
import { reported } from "../migration/review/report";
import { readReviewed, writeReviewed } from "../migration/review/reviewed-strategy";
import { previewFacts, settledFacts } from "../migration/review/summary";
import { conceal } from "../report/conceal";
import { toPortablePath } from "../host/local-path";
import { formatFacts } from "../report/plan-text";
import type { Lifecycle, Properties } from "./lifecycle";
import {
  accepted,
  areSame,
  argumentsOf,
  isReview,
  outputs,
  partsOf,
  plainError,
  readArgs,
  readForCheck,
  refused,
  formatEnding,
  urnOf,
  withSchemaCheck,
} from "./lifecycle";
import { discoverMigration } from "../migration/session/discover";
import { collectMigrationSecrets } from "../migration/session/secrets";

export const migration: Lifecycle = withSchemaCheck({
  async check(olds, news) {
    const read = readForCheck(migrationSchema, news);
    if ("answer" in read) return read.answer;
    const problems = checkNames(read.args);
    if (problems.length > 0) return refused(news, problems);
    try {
      if (
        isFinalizedInState(olds, read.args) ||
        (read.args.finalized && (await findFinalizedId(read.args)))
      ) {
        const reopened = checkStaysFinalized(read.args);
        if (reopened.length > 0) return refused(news, reopened);
        return accepted(news, { plan: olds["plan"] ?? {}, planPage: olds["planPage"] });
      }
      const args = await discoverMigration(read.args);
      const caller = callerOf(urnOf(news), urnOf(olds));
      const shown = isReview(news)
        ? await previewMigration(args, caller)
        : await previewMigration(await asReviewed(args), caller, { runsCheckSteps: false });
      if ("plan" in shown && shown.chosen) await writeReviewed(args, shown.chosen);
      if ("isSettled" in shown) {
        const { takesOver, found } = shown;
        const isAsBefore = takesOver === undefined && olds["plan"] !== undefined;
        if (isReview(news)) caller.say(formatFacts(settledFacts(args, found, takesOver)));
        const plan = isAsBefore ? olds["plan"] : partsOf({ takesOver });
        return accepted(news, { plan, planPage: olds["planPage"] });
      }
      if ("problems" in shown) return refused(news, conceal(shown.problems, collectMigrationSecrets(args)));
      const { plan, summary, page } = shown;
      if (isReview(news)) caller.say(formatFacts(previewFacts(summary, page)));
      const { files = {}, ...parts } = plan as { readonly files?: Readonly<Record<string, string>> };
      return accepted(news, {
        plan: partsOf({ ...parts, ...files }),
        planPage: page && toPortablePath(page),
      });
    } catch (error) {
      if (error instanceof Refusal) return refused(news, error.problems);
      throw plainError(error);
    }
  },

  async diff(_id, olds, news) {
    if (!areSame(argumentsOf(olds), argumentsOf(news))) return { changes: true };
    const args = readArgs(migrationSchema, news);
    if (args.finalized) return { changes: false };
    // After a rollback that was killed, Pulumi's state is not up to date. The journal is.
    try {
      return {
        changes: !(await isAsWanted(await discoverMigration(args), callerOf(urnOf(news), urnOf(olds)))),
      };
    } catch (error) {
      throw plainError(error);
    }
  },

  async create(inputs) {
    return ensure(readArgs(migrationSchema, inputs), inputs, callerOf(urnOf(inputs)));
  },

  async update(_id, olds, news) {
    const args = readArgs(migrationSchema, news);
    if (isFinalizedInState(olds, args)) return { outs: toFinalizedOutputs(news, olds) };
    return { outs: (await ensure(args, news, callerOf(urnOf(news), urnOf(olds)))).outs };
  },

  async read(id, props) {
    const args = readArgs(migrationSchema, props);
    if (args.finalized) return { id, props };
    try {
      return {
        id,
        props: outputs({ ...props, activeSide: await activeSideOf(await discoverMigration(args)) }),
      };
    } catch (error) {
      throw plainError(error);
    }
  },

  async delete(_id, props) {
    try {
      const written = readArgs(migrationSchema, props);
      const by = callerOf(urnOf(props));
      if (written.finalized) return by.say("the migration is finalized: no host is touched");
      const args = await discoverMigration(written).catch(withStoredArguments);
      const caller = logged(by, args.reports);
      const isLeftAlone = (touched: boolean) => !touched;
      const back = { ...args, active: "source" as const };
      await reported(
        { args: back, progress: caller, destroys: true },
        () => rollBack(args, caller),
        isLeftAlone,
      ).catch(withStoredArguments);
    } catch (error) {
      throw plainError(formatEnding(error));
    }
  },
});

/** Pulumi passes the stored arguments to `delete`, so advice to change an argument would not help without this hint. */
function withStoredArguments(error: unknown): never {
  if (error instanceof MigrationError) {
    error.message +=
      "\npulumi destroy uses the arguments of the last pulumi up, except for a stack's SSH settings. To change one, set it and active: source, " +
      "run pulumi up, and then pulumi destroy.";
  }
  throw error;
}

async function move(written: WrittenMigration, inputs: Properties, by: Caller): Promise<Properties> {
  const caller = logged(by, written.reports);
  try {
    const args = await discoverMigration(written);
    const { value: moved, report } = await reported(
      { args, progress: caller },
      async () => moveData(await asReviewed(args), args.active, caller),
      // Fenced consumers are still waiting to be repointed, and the repointing writes the report.
      ({ timeline }) => timeline.length > 0 && args.consumers.length > 0,
    );
    await writeReviewed(args, undefined);
    return outputs({
      ...inputs,
      activeSide: moved.active,
      timeline: moved.timeline,
      report: report && toPortablePath(report),
      rollbackPlan: args.finalized
        ? FINALIZED_ROLLBACK_PLAN
        : describeSteps(
            planRollbackOffline(args, offlineConsumers(args, moved.history), forwardRoute(moved.history)),
          ),
    });
  } catch (error) {
    throw plainError(formatEnding(error));
  }
}

/** Adds the strategy that `auto` chose in the preview to the arguments. */
async function asReviewed(args: MigrationArgs): Promise<MigrationArgs> {
  const chooses = args.active === "target" && isChosen(args);
  return chooses ? { ...args, reviewed: await readReviewed(args) } : args;
}

/** Returns whether Pulumi's state has this migration as finalized. With other servers as its target, it is a new one. */
function isFinalizedInState(olds: Properties, args: WrittenMigration): boolean {
  const before = olds["finalized"] === true ? readArguments(migrationSchema, argumentsOf(olds)) : undefined;
  return (
    before !== undefined && "args" in before && ensembleId(before.args.target) === ensembleId(args.target)
  );
}

/** Finalizing cannot be reversed. Without `finalized`, later commands would dial the old hosts again. */
function checkStaysFinalized({ active, finalized }: WrittenMigration): Problem[] {
  if (active === "source") return [ROLLBACK_CLOSED];
  return finalized ? [] : [finalizedRemoved()];
}

const finalizedRemoved = defineProblem("finalized-removed", () => ({
  where: "finalized",
  found: "false, in a migration that is finalized",
  expected: "true: finalizing closed the rollback for good",
  fix: "Run pulumi config set finalized true. To migrate these servers again, use a new stack.",
}));

/** Moves the data or finalizes, unless the hosts show that the migration is finalized already. */
async function ensure(
  args: WrittenMigration,
  inputs: Properties,
  caller: Caller,
): Promise<{ id: string; outs: Properties }> {
  try {
    const finalizedId = args.finalized ? await findFinalizedId(args) : undefined;
    if (finalizedId !== undefined) {
      await restoreMarks(args, finalizedId);
      // The run that finalized it may have failed in its verification.
      const finalized = await discoverFinalized(args);
      await withMigrationSession(finalized, caller, (session) => requireVerified(session, finalized));
      return { id: finalizedId, outs: toFinalizedOutputs(inputs) };
    }
  } catch (error) {
    throw plainError(error);
  }
  return { id: migrationId(args), outs: await move(args, inputs, caller) };
}

const FINALIZED_ROLLBACK_PLAN = ["finalized: destroy removes the resources and touches no host"];

function toFinalizedOutputs(inputs: Properties, { timeline = [], report }: Properties = {}): Properties {
  return outputs({
    ...inputs,
    activeSide: "target",
    timeline,
    report,
    rollbackPlan: FINALIZED_ROLLBACK_PLAN,
  });
}
