/** Apache Pegasus as a consumer: its meta servers keep the cluster's metadata in ZooKeeper. */
import { stagesOf } from "../../engine/step";
import { editsIn, type ConsumerDriver, type ConsumerMove, type ConsumerState, type Past } from "../driver";
import { pegasusSchema, type PegasusArgs } from "./args";
import {
  checkPegasus,
  describeImpact,
  describePegasus,
  excludedOf,
  formatIfLost,
  formatRecovered,
} from "./check";
import { findMetasOn, joinedEnsemble } from "./joined-ensemble";
import { observeMetas, observePegasus, offlinePegasus, type Pegasus, type PegasusFacts } from "./observe";
import { planFence, planPreflight, planRepoint } from "./plan";
import type { ClusterRecord } from "./record";
import { checkNoMetaThere } from "./steps/check-no-meta-there";
import { clearRoot } from "./steps/clear-root";
import { copyAgain } from "./steps/copy-again";
import { editConfig, configFiles, trialWrite } from "./steps/edit-config";
import { ensureMetaIsDown } from "./steps/ensure-meta-is-down";
import { recordCluster, recordId } from "./steps/record-cluster";
import { recordTablesAgain } from "./steps/record-tables-again";
import { recoverMetadata } from "./steps/recover-metadata";
import { restoreLevel } from "./steps/restore-level";
import { restoreTableSettings } from "./steps/restore-settings";
import { saveTableSettings } from "./steps/save-settings";
import { setBlind } from "./steps/set-blind";
import { startMeta } from "./steps/start-meta";
import { stayedDown } from "./steps/stayed-down";
import { stopMeta } from "./steps/stop-meta";
import { tryCanary } from "./steps/try-canary";
import { unlockBackups } from "./steps/unlock-backups";
import { verifyHealthy } from "./steps/verify-healthy";
import { waitForLeases } from "./steps/wait-for-leases";
import { isMeta, recognize } from "./recognize";

export const pegasus = {
  schema: pegasusSchema,
  steps: [
    trialWrite,
    checkNoMetaThere,
    recordCluster,
    setBlind,
    stopMeta,
    unlockBackups,
    ensureMetaIsDown,
    copyAgain,
    recordTablesAgain,
    saveTableSettings,
    clearRoot,
    editConfig,
    stayedDown,
    waitForLeases,
    startMeta,
    recoverMetadata,
    restoreTableSettings,
    restoreLevel,
    verifyHealthy,
    tryCanary,
  ],
  configFiles,
  selectOwn: (programs) => programs.filter(isMeta),
  recognize,
  observe({ runtime, consumer, from, to: { side }, past }) {
    const { on, perhapsOn } = past.worked;
    const newest =
      on !== side ? "left" : perhapsOn !== undefined && perhapsOn !== side ? "unknown" : "joined";
    return observePegasus(runtime, consumer, {
      from,
      newest,
      record: lastRecord(consumer, past),
      fencedBy: past.fencedBy,
    });
  },
  check: checkPegasus,
  planPreflight: (move) => planPreflight(withFacts(move)),
  planFence: (move) => planFence(withFacts(move)),
  planRepoint: (move) => planRepoint(withFacts(move)),
  describe(move) {
    const { consumer, facts, route } = withFacts(move);
    return {
      found: describePegasus(consumer, facts),
      impact: [
        ...describeImpact(consumer, facts.withoutMeta),
        ...formatRecovered(consumer, facts),
        formatIfLost(consumer, route),
      ],
    };
  },
  excludedPaths: (state) => excludedOf(state.consumer, factsOf(state)),
  async mayHaveWritten(context) {
    const { runtime, consumer, past } = context;
    // A meta that was started for a recovery writes nothing until it receives `recover`.
    if (consumer.method !== "copy") return false;
    const ensemble = { ...joinedEnsemble(context), consumer: consumer.name, since: past.fencedBy };
    return (await findMetasOn(runtime, await observeMetas(runtime, consumer), ensemble)).length > 0;
  },
  /** Pegasus reports a recovery's losses only once. If the journal lacks that report, the recovery must be repeated. */
  mustReplan({ begunSteps, entries }) {
    const lastOf = (id: string) => entries.findLast((entry) => "step" in entry && entry.step === id);
    return begunSteps.some(({ id, kind }) => kind === recoverMetadata.kind && lastOf(id)?.event === "intent");
  },
  // A meta server reads its file only on start, so a repair edits the files and leaves running metas alone.
  selectRepair: (stages) => stagesOf("repoint", editsIn(stages)),
} satisfies ConsumerDriver<PegasusArgs, PegasusFacts>;

/** The record is marked `older` if its move was undone, because the restarted metas may have created tables since. */
function lastRecord({ name }: PegasusArgs, { lastDone }: Past): ClusterRecord | undefined {
  const last = lastDone(recordId(name));
  return last && { ...recordCluster.resultOf(last), ...(last.stands ? {} : { older: true }) };
}

function withFacts(move: ConsumerMove<PegasusArgs, PegasusFacts>): Pegasus {
  return { ...move, facts: factsOf(move) };
}

/** Returns the observed facts or, for an offline plan, placeholder facts with only the lease duration. */
function factsOf({
  consumer,
  facts,
  earlierFacts,
  past,
}: ConsumerState<PegasusArgs, PegasusFacts>): PegasusFacts {
  if (facts) return facts;
  const record = earlierFacts?.record ?? (past && lastRecord(consumer, past));
  return offlinePegasus(consumer, record?.leaseSeconds ?? earlierFacts?.withoutMeta.stoppedAfter);
}
