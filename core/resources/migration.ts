/** Pulumi's calls for a `ZkDataMigration`. The work is done in `migration/migration.ts`. */
import { isDeepStrictEqual } from "node:util";
import { Refusal, MigrationError } from "../engine/errors";
import { describeSteps } from "../engine/plan-text";
import { checkNames } from "../migration/repoint/check-consumers";
import { offlineConsumers } from "../migration/consumers";
import type { MigrationArgs } from "../migration/args";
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
import { conceal, secretsIn } from "../report/conceal";
import { formatFacts } from "../report/plan-text";
import type { Lifecycle, Properties } from "./lifecycle";
import {
  accepted,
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

export const migration: Lifecycle = {
  async check(olds, news) {
    const read = readForCheck(migrationSchema, news);
    if ("answer" in read) return read.answer;
    const { desired } = read;
    const problems = checkNames(desired);
    if (problems.length > 0) return refused(news, problems);
    if (isClosed(olds, desired)) {
      return accepted(news, { plan: olds["plan"], planPage: olds["planPage"] });
    }
    try {
      const caller = callerOf(urnOf(news), urnOf(olds));
      const shown = await previewMigration(isReview(news) ? desired : await asReviewed(desired), caller);
      if ("plan" in shown && shown.chosen) await writeReviewed(desired, shown.chosen);
      if ("isSettled" in shown) {
        const { takesOver } = shown;
        const isAsBefore = takesOver === undefined && olds["plan"] !== undefined;
        if (isReview(news)) caller.say(formatFacts(settledFacts(desired, takesOver)));
        const plan = isAsBefore ? olds["plan"] : partsOf({ takesOver });
        return accepted(news, { plan, planPage: olds["planPage"] });
      }
      if ("problems" in shown) return refused(news, conceal(shown.problems, secretsIn(desired)));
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
    if (!isDeepStrictEqual(argumentsOf(olds), argumentsOf(news))) return { changes: true };
    const desired = readArgs(migrationSchema, news);
    if (desired.finalized) return { changes: false };
    // After a rollback that was killed, Pulumi's state is not up to date. The journal is.
    try {
      return { changes: !(await isAsWanted(desired, callerOf(urnOf(news), urnOf(olds)))) };
    } catch (error) {
      throw plainError(error);
    }
  },

  async create(inputs) {
    const desired = readArgs(migrationSchema, inputs);
    return { id: migrationId(desired), outs: await move(desired, inputs, callerOf(urnOf(inputs))) };
  },

  async update(_id, olds, news) {
    const desired = readArgs(migrationSchema, news);
    return { outs: await move(desired, news, callerOf(urnOf(news), urnOf(olds))) };
  },

  async read(id, props) {
    const desired = readArgs(migrationSchema, props);
    if (desired.finalized) return { id, props };
    try {
      return { id, props: outputs({ ...props, activeSide: await activeSideOf(desired) }) };
    } catch (error) {
      throw plainError(error);
    }
  },

  async delete(_id, props) {
    try {
      refuseNewerState(props);
      const desired = readArgs(migrationSchema, props);
      const by = callerOf(urnOf(props));
      if (desired.finalized) return by.say("the migration is finalized: no host is touched");
      const caller = logged(by, desired.reports);
      const isLeftAlone = (touched: boolean) => !touched;
      const back = { ...desired, active: "source" as const };
      await reported({ desired: back, progress: caller }, () => rollBack(desired, caller), isLeftAlone).catch(
        withStoredArguments,
      );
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

async function move(desired: MigrationArgs, inputs: Properties, by: Caller): Promise<Properties> {
  const caller = logged(by, desired.reports);
  try {
    const { value: moved, report } = await reported(
      { desired, progress: caller },
      async () => moveData(await asReviewed(desired), desired.active, caller),
      // Fenced consumers are waiting for their repointing. That writes the report.
      ({ timeline }) => timeline.length > 0 && desired.consumers.length > 0,
    );
    await writeReviewed(desired, undefined);
    return outputs({
      ...inputs,
      activeSide: moved.active,
      timeline: moved.timeline,
      report,
      rollbackPlan: desired.finalized
        ? ["finalized: destroy removes the resources and touches no host"]
        : describeSteps(
            planRollbackOffline(
              desired,
              offlineConsumers(desired, moved.history),
              forwardRoute(moved.history),
            ),
          ),
    });
  } catch (error) {
    throw plainError(formatEnding(error));
  }
}

/** The arguments, with what `auto` has chosen in the preview. */
async function asReviewed(desired: MigrationArgs): Promise<MigrationArgs> {
  const chooses = desired.active === "target" && isChosen(desired);
  return chooses ? { ...desired, reviewed: await readReviewed(desired) } : desired;
}

/** Whether it was already finalized with the same arguments. Nothing can change now, and the old hosts may be gone. */
function isClosed(olds: Properties, desired: MigrationArgs): boolean {
  if (olds["plan"] === undefined || !desired.finalized) return false;
  const before = readArguments(migrationSchema, argumentsOf(olds));
  return "desired" in before && isDeepStrictEqual(before.desired, desired);
}
