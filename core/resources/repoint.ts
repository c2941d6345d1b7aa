/** Pulumi's calls for a `ConsumerRepoint`. The work is done in `run/consumers/repoint.ts`. */
import { isDeepStrictEqual } from "node:util";
import { Refusal, UserError } from "../engine/errors";
import { readArguments } from "../arguments/read";
import { complainNames, complainUnknown } from "../migration/repoint/complain-consumers";
import type { RepointDesired } from "../migration/desired";
import { migrationId } from "../migration/desired";
import { repointSchema } from "../migration/schema";
import { repointOrRollBack } from "../migration/migration";
import { callerOf } from "../migration/session/progress";
import { logged } from "../migration/reports/progress-log";
import { reported } from "../migration/reports/report";
import { sayFacts } from "../report/plan-text";
import { reviewRepoint, standingOf } from "../migration/repoint/repoint";
import type { Lifecycle, Properties } from "./lifecycle";
import {
  accepted,
  argumentsOf,
  isReview,
  initError,
  outputs,
  partsOf,
  plainError,
  readDesired,
  readForCheck,
  refused,
  refuseNewerState,
  sayDrift,
  sayEnding,
  urnOf,
} from "./lifecycle";

export const repoint: Lifecycle = {
  async check(olds, news) {
    const read = readForCheck(repointSchema, news);
    if ("answer" in read) return read.answer;
    const complaints = [...complainNames(read.desired.migration), ...complainUnknown(read.desired)];
    if (complaints.length > 0) return refused(news, complaints);
    const before = readArguments(repointSchema, argumentsOf(olds));
    const isSame =
      olds["plan"] !== undefined && "desired" in before && isDeepStrictEqual(before.desired, read.desired);
    try {
      if (isSame && !(await isDrifted(read.desired))) return accepted(news, { plan: olds["plan"] });
      const { summary, steps, diffs } = await reviewRepoint(read.desired);
      if (isReview(news) && summary.length > 0) callerOf(urnOf(news)).say(sayFacts(summary));
      return accepted(news, { plan: partsOf({ steps, ...diffs }) });
    } catch (error) {
      if (error instanceof Refusal) return refused(news, error.complaints);
      throw plainError(error);
    }
  },

  async diff(_id, olds, news) {
    const same = isDeepStrictEqual(argumentsOf(olds), argumentsOf(news));
    if (!same || olds["incomplete"] === true) return { changes: true };
    const desired = readDesired(repointSchema, news);
    if (desired.migration.finalized) return { changes: false };
    // Pulumi's state may be out of date: after a repointing in the other direction that was killed, or an edit by hand.
    try {
      const { awaits, drift } = await standingOf(desired);
      for (const line of drift.unseen) callerOf(urnOf(news)).say(line);
      return { changes: awaits };
    } catch (error) {
      throw plainError(error);
    }
  },

  async create(inputs) {
    const { consumer, migration } = readDesired(repointSchema, inputs);
    const id = `${migrationId(migration)}-${consumer.name}`;
    return { id, outs: await carryOut(id, inputs) };
  },

  async update(id, _olds, news) {
    return { outs: await carryOut(id, news) };
  },

  async read(id, props) {
    const desired = readDesired(repointSchema, props);
    if (desired.migration.finalized) return { id, props };
    try {
      const { changed, unseen } = (await standingOf(desired)).drift;
      const drift = [...changed, ...unseen];
      sayDrift(props, drift);
      return { id, props: outputs({ ...props, drift }) };
    } catch (error) {
      throw plainError(error);
    }
  },

  /**
   * Does nothing on the hosts. Pulumi deletes a repointing before its migration. If the consumer were fenced here, its
   * writes would be paused during the whole preparation of the way back.
   */
  async delete(_id, props) {
    try {
      refuseNewerState(props);
      const { consumer, migration } = readDesired(repointSchema, props);
      callerOf(urnOf(props)).say(
        migration.finalized
          ? "the migration is finalized: no host is touched"
          : `no host is touched: ${consumer.name} keeps working, and goes back together with the migration's data`,
      );
    } catch (error) {
      throw plainError(error);
    }
  },
};

/** Whether the consumer's files have changed since the plan was made. */
async function isDrifted(desired: RepointDesired): Promise<boolean> {
  if (desired.migration.finalized) return false;
  return (await standingOf(desired)).drift.changed.length > 0;
}

async function carryOut(id: string, inputs: Properties): Promise<Properties> {
  try {
    const desired = readDesired(repointSchema, inputs);
    const progress = logged(callerOf(urnOf(inputs)), desired.migration.reports);
    const { value, report } = await reported({ desired: desired.migration, progress }, () =>
      repointOrRollBack(desired, progress),
    );
    const { timeline, writePauseSeconds } = value;
    return outputs({
      ...inputs,
      timeline,
      writePauseSeconds,
      drift: [],
      report,
      rollbackPlan:
        "the migration's way back fences the consumer, restores its configuration and releases it",
    });
  } catch (error) {
    // The consumer may have been changed. So the resource must exist, and destroy can take it back.
    throw error instanceof UserError ? initError(sayEnding(error), id, inputs) : error;
  }
}
