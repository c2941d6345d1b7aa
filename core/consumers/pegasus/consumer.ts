/** Apache Pegasus as a consumer: its meta servers keep the cluster's metadata in ZooKeeper. */
import type { ConsumerKind, ObservedConsumer, Past } from "../driver";
import { checksumsOf, lastOfKind, onEach } from "../driver";
import {
  checkPegasus,
  describePegasus,
  diffsOfPegasus,
  excludedOf,
  describeImpact,
  formatIfLost,
  formatRecovered,
} from "./check";
import type { PegasusArgs } from "./args";
import { pegasusSchema } from "./args";
import { findMetasOn, joinedEnsemble } from "./joined-ensemble";
import type { PegasusFacts } from "./observe";
import { observeMetas, observePegasus, offlinePegasus } from "./observe";
import { preflightPegasus, fencePegasus, repointPegasus } from "./plan";
import type { ClusterRecord } from "./record";
import { editConfig } from "./steps/edit-config";
import { pegasusHandlers } from "./steps/kinds";
import { recordCluster, recordId } from "./steps/record-cluster";
import { recoverMetadata } from "./steps/recover-metadata";

export const pegasus = {
  kind: "pegasus",
  schema: pegasusSchema,
  hostsOf: ({ metas }) => metas,
  writersOf: () => [],
  commandsOf: ({ metas, start, stop, writers }) => ({
    start: onEach(metas, start),
    stop: onEach(metas, stop),
    "writers.pause": writers.pause,
    "writers.resume": writers.resume,
  }),
  secretsOf: () => ({}),
  acceptedBy: (desired) =>
    (["skipBadNodes", "skipLostPartitions", "acceptLost"] as const).filter((choice) => desired[choice]),
  async observe(world, desired, { from, to, past }) {
    const { on, perhapsOn } = past.worked;
    const newest = on !== to ? "left" : perhapsOn !== undefined && perhapsOn !== to ? "unknown" : "joined";
    const record = lastRecord(desired, past);
    const { fencedBy } = past;
    return observed(desired, await observePegasus(world, desired, { from, newest, record, fencedBy }));
  },
  offline: (desired, past) =>
    observed(desired, offlinePegasus(desired, past && lastRecord(desired, past)?.leaseSeconds)),
  async worksOn(world, desired, { from, to, joins, past }) {
    // A meta that was started for a recovery only waits.
    if (desired.method !== "copy") return false;
    const ensemble = {
      ...joinedEnsemble(desired, { from, to: joins, restore: to === "source" }),
      consumer: desired.name,
      since: past.fencedBy,
    };
    return (await findMetasOn(world, await observeMetas(world, desired), ensemble)).length > 0;
  },
  /** Pegasus reports only once what a recovery could not bring back. If that was not recorded, we must ask again. */
  beginsAgain({ begunSteps, entries }) {
    const lastOf = (id: string) => entries.findLast((entry) => "step" in entry && entry.step === id);
    return begunSteps.some(({ id, kind }) => kind === recoverMetadata.kind && lastOf(id)?.event === "intent");
  },
  handlers: pegasusHandlers,
  facts: ["port", "names", "record", "earlier", "roots", "queue"],
} satisfies ConsumerKind<PegasusArgs> & { readonly schema: unknown };

/** If the move was undone, the metas were started again, and tables may have been created since. */
function lastRecord({ name }: PegasusArgs, { lastDone }: Past): ClusterRecord | undefined {
  const last = lastDone(recordId(name));
  return last && { ...recordCluster.resultOf(last), ...(last.stands ? {} : { older: true }) };
}

function observed(desired: PegasusArgs, facts: PegasusFacts): ObservedConsumer {
  const edits: ObservedConsumer["edits"] = (stages) => lastOfKind(stages, editConfig.kind);
  const leaseSeconds = facts.record?.leaseSeconds ?? facts.withoutMeta.stoppedAfter;
  return {
    consumer: desired,
    check: (options) => checkPegasus(desired, facts, options),
    mayRecover: true,
    fence: (direction) => fencePegasus(desired, facts, direction),
    preflight: () => preflightPegasus(desired, facts),
    repoint: (direction) => repointPegasus(desired, facts, direction),
    // A meta server reads its file only when it starts, so those that run are left alone.
    repair: (stages) =>
      stages.flatMap(({ phase, steps }) => {
        const mine = edits(stages).filter((step) => steps.includes(step));
        return mine.length > 0 ? [{ phase, steps: mine }] : [];
      }),
    edits,
    diffs: (to) => diffsOfPegasus(desired, facts, to),
    files: checksumsOf(desired.configPath, facts.metas),
    found: describePegasus(desired, facts),
    redirection: () => undefined,
    impact: ({ toServes }) => [
      ...describeImpact(desired, facts.withoutMeta),
      ...formatRecovered(desired, facts),
      formatIfLost(desired, !toServes),
    ],
    excluded: excludedOf(desired, facts),
    afterwards: () => observed(desired, offlinePegasus(desired, leaseSeconds)),
  };
}
