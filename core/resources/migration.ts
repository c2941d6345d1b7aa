/** Pulumi's calls for a `ZkDataMigration`. The work is done in `migration/migration.ts`. */
import { Refusal, MigrationError } from "../engine/errors";
import { describeSteps } from "../engine/plan-text";
import { checkNames } from "../migration/repoint/check-consumers";
import { offlineConsumers } from "../migration/consumers";
import type { MigrationArgs, WrittenMigration } from "../migration/args";
import { readArguments } from "../arguments/read";
import { migrationId } from "../migration/args";
import { migrationSchema } from "../migration/schema";
import { moveData, rollBack } from "../migration/migration";
import { planRollbackOffline } from "../migration/plan/offline";
import { activeSideOf, isAsWanted, previewMigration } from "../migration/preview";
import { forwardRoute, isChosen } from "../migration/route";
import type { Caller } from "../migration/session/progress";
import { callerOf } from "../migration/session/progress";
import { logged } from "../migration/reports/progress-log";
import { reported } from "../migration/reports/report";
import { readReviewed, writeReviewed } from "../migration/reports/reviewed-strategy";
import { previewFacts, settledFacts } from "../migration/reports/summary";
import { conceal } from "../report/conceal";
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
  refuseNewerState,
  formatEnding,
  urnOf,
} from "./lifecycle";
import { discoverMigration } from "../migration/session/discover";
import { collectMigrationSecrets } from "../migration/session/secrets";

export const migration: Lifecycle = {
  async check(olds, news) {
    const read = readForCheck(migrationSchema, news);
    if ("answer" in read) return read.answer;
    const problems = checkNames(read.args);
    if (problems.length > 0) return refused(news, problems);
    if (isClosed(olds, read.args)) {
      return accepted(news, { plan: olds["plan"], planPage: olds["planPage"] });
    }
    try {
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
      return accepted(news, { plan: partsOf({ ...parts, ...files }), planPage: page });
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
    const args = readArgs(migrationSchema, inputs);
    return { id: migrationId(args), outs: await move(args, inputs, callerOf(urnOf(inputs))) };
  },

  async update(_id, olds, news) {
    const args = readArgs(migrationSchema, news);
    return { outs: await move(args, news, callerOf(urnOf(news), urnOf(olds))) };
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
      refuseNewerState(props);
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
};

/** Pulumi gives `delete` the arguments in its state. So advice to change one would lead to the same error again. */
function withStoredArguments(error: unknown): never {
  if (error instanceof MigrationError) {
    error.message +=
      "\npulumi destroy uses the arguments of the last pulumi up. To change one, set it and active: source, " +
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
      // Fenced consumers are waiting for their repointing. That writes the report.
      ({ timeline }) => timeline.length > 0 && args.consumers.length > 0,
    );
    await writeReviewed(args, undefined);
    return outputs({
      ...inputs,
      activeSide: moved.active,
      timeline: moved.timeline,
      report,
      rollbackPlan: args.finalized
        ? ["finalized: destroy removes the resources and touches no host"]
        : describeSteps(
            planRollbackOffline(args, offlineConsumers(args, moved.history), forwardRoute(moved.history)),
          ),
    });
  } catch (error) {
    throw plainError(formatEnding(error));
  }
}

/** The arguments, with what `auto` has chosen in the preview. */
async function asReviewed(args: MigrationArgs): Promise<MigrationArgs> {
  const chooses = args.active === "target" && isChosen(args);
  return chooses ? { ...args, reviewed: await readReviewed(args) } : args;
}

/** Whether it was already finalized with the same arguments. Nothing can change now, and the old hosts may be gone. */
function isClosed(olds: Properties, args: WrittenMigration): boolean {
  if (olds["plan"] === undefined || !args.finalized) return false;
  const before = readArguments(migrationSchema, argumentsOf(olds));
  return "args" in before && areSame(before.args, args);
}
