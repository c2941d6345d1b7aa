/** The Pulumi lifecycle of `ConsumerRepoint`, which delegates to `operations/repoint.ts`. */
import { Refusal, MigrationError } from "../engine/errors";
import { readArguments } from "../arguments/read";
import { checkNames, checkUnknown } from "../migration/preflight/check-consumers";
import type { RepointArgs } from "../migration/state/args";
import { migrationId } from "../migration/state/args";
import { repointSchema } from "../migration/state/schema";
import { repointOrRollBack } from "../migration/operations/move";
import { callerOf } from "../migration/session/progress";
import { logged } from "../migration/review/progress-log";
import { reported } from "../migration/review/report";
import { formatFacts } from "../report/plan-text";
import { reviewRepoint, statusOf, wantedOf } from "../migration/operations/repoint";
import { checkWasRepointed } from "../migration/session/finalized";
import { toPortablePath } from "../host/local-path";
import type { CheckResult, Lifecycle, Properties } from "./lifecycle";
import {
  accepted,
  areSame,
  argumentsOf,
  isReview,
  initError,
  outputs,
  partsOf,
  plainError,
  readArgs,
  readForCheck,
  refused,
  logDrift,
  formatEnding,
  urnOf,
  withSchemaCheck,
} from "./lifecycle";
import { discoverMigration } from "../migration/session/discover";
import type { z } from "zod";

export const repoint: Lifecycle = withSchemaCheck({
  async check(olds, news) {
    const read = readForCheck(repointSchema, news);
    if ("answer" in read) return read.answer;
    const problems = [...checkNames(read.args.migration), ...checkUnknown(read.args)];
    if (problems.length > 0) return refused(news, problems);
    const before = readArguments(repointSchema, argumentsOf(olds));
    const isSame = olds["plan"] !== undefined && "args" in before && areSame(before.args, read.args);
    try {
      if (read.args.migration.finalized) return await checkFinalized(read.args, olds, news);
      if (isSame && !(await isDrifted(read.args))) return accepted(news, { plan: olds["plan"] });
      const { summary, steps, diffs } = await reviewRepoint(await discover(read.args));
      if (isReview(news) && summary.length > 0) callerOf(urnOf(news)).say(formatFacts(summary));
      return accepted(news, { plan: partsOf({ steps, ...diffs }) });
    } catch (error) {
      if (error instanceof Refusal) return refused(news, error.problems);
      throw plainError(error);
    }
  },

  async diff(_id, olds, news) {
    const same = areSame(argumentsOf(olds), argumentsOf(news));
    if (!same || olds["incomplete"] === true) return { changes: true };
    const args = readArgs(repointSchema, news);
    if (args.migration.finalized) return { changes: false };
    // Pulumi's state may be out of date: after a repointing in the other direction that was killed, or an edit by hand.
    try {
      const { awaits, drift } = await statusOf(await discover(args));
      for (const line of drift.unseen) callerOf(urnOf(news)).say(line);
      return { changes: awaits };
    } catch (error) {
      throw plainError(error);
    }
  },

  async create(inputs) {
    const { consumer, migration } = readArgs(repointSchema, inputs);
    const id = `${migrationId(migration)}-${consumer.name}`;
    return { id, outs: await carryOut(id, inputs) };
  },

  async update(id, olds, news) {
    return { outs: await carryOut(id, news, olds) };
  },

  async read(id, props) {
    const args = readArgs(repointSchema, props);
    if (args.migration.finalized) return { id, props };
    try {
      const { changed, unseen } = (await statusOf(await discover(args))).drift;
      const drift = [...changed, ...unseen];
      logDrift(props, drift);
      return { id, props: outputs({ ...props, drift }) };
    } catch (error) {
      throw plainError(error);
    }
  },

  /**
   * Does nothing on the hosts. Pulumi deletes a repointing before its migration. If the consumer were fenced here, its
   * writes would be paused during the whole preparation of the rollback.
   */
  async delete(_id, props) {
    try {
      const { consumer, migration } = readArgs(repointSchema, props);
      callerOf(urnOf(props)).say(
        migration.finalized
          ? "the migration is finalized: no host is touched"
          : `no host is touched: ${consumer.name} keeps working, and rolls back together with the migration's data`,
      );
    } catch (error) {
      throw plainError(error);
    }
  },
});

type Written = z.output<typeof repointSchema>;

async function discover(written: Written): Promise<RepointArgs> {
  return { ...written, migration: await discoverMigration(written.migration) };
}

/** Whether the consumer's files have changed since the plan was made. */
async function isDrifted(args: Written): Promise<boolean> {
  return (await statusOf(await discover(args))).drift.changed.length > 0;
}

/** The migration refuses `finalized` until every consumer is repointed, so only a consumer that is new here is checked. */
async function checkFinalized(
  { migration, consumer }: Written,
  olds: Properties,
  news: Properties,
): Promise<CheckResult> {
  const problems = olds["plan"] === undefined ? await checkWasRepointed(migration, consumer.name) : [];
  return problems.length > 0 ? refused(news, problems) : accepted(news, { plan: olds["plan"] ?? {} });
}

async function carryOut(id: string, inputs: Properties, olds: Properties = {}): Promise<Properties> {
  try {
    const written = readArgs(repointSchema, inputs);
    if (written.migration.finalized) {
      const { timeline = [], writePauseSeconds, report } = olds;
      const rollbackPlan = "finalized: destroy touches no host";
      return outputs({ ...inputs, timeline, writePauseSeconds, drift: [], report, rollbackPlan });
    }
    const args = await discover(written);
    const progress = logged(callerOf(urnOf(inputs)), args.migration.reports);
    const { value, report } = await reported({ args: wantedOf(args).migration, progress }, () =>
      repointOrRollBack(args, progress),
    );
    const { timeline, writePauseSeconds } = value;
    return outputs({
      ...inputs,
      timeline,
      writePauseSeconds,
      drift: [],
      report: report && toPortablePath(report),
      rollbackPlan: "the migration's rollback fences the consumer, restores its configuration and resumes it",
    });
  } catch (error) {
    // The consumer may have been changed. So the resource must exist, and destroy can undo it.
    throw error instanceof MigrationError ? initError(formatEnding(error), id, inputs) : error;
  }
}
