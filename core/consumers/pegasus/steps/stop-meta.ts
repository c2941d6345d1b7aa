/**
 * The step that stops a Pegasus meta server ("meta"). Its param `which` tells three uses apart:
 *
 * | `which`     | when                                                           | undone                         |
 * | ----------- | -------------------------------------------------------------- | ------------------------------ |
 * | `backup`    | a move stops the backups first, to keep the metadata unchanged | unless the metadata is damaged |
 * | `primary`   | the move then stops the primary                                | unless the metadata is damaged |
 * | `recovered` | this meta has rebuilt the metadata, in a _recovery_            | never                          |
 *
 * The undo starts the meta again (`undo-stop.ts`). The engine runs it only if the planned step has a text in `undo`.
 *
 * The step has two safeguards:
 *
 * - The _overwriting check_. A reboot may have started the meta on the destination. A copy of the metadata would overwrite
 *   what the meta has written there, so the step refuses to go on. The param `copiesOver` says whether such a copy follows.
 * - The primary may be set to _auto-restart_: its host then starts it again unless this program keeps signalling that it is
 *   alive (`../meta-service.ts`).
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { serviceLeaseSchema } from "../../../engine/timeline";
import type { MetaFacts, PegasusMove } from "../facts";
import { observeStoppedAndBlockRestart, stopService } from "../meta-service";
import { overwritingParams, refuseOverwriting, toOverwritingParams } from "../overwriting";
import { computeServiceEnd } from "../record";
import { getStepMetaServer } from "./context";
import { definePegasusStep } from "./define";
import { formatAutoRestartNote, metaParams, toClusterParams, toMetaParams } from "./params";
import { getRecordStepId, recordCluster } from "./record-cluster";
import { canSkipUndoOfStop, undoStop } from "./undo-stop";

export function stopBackupStep(pegasus: PegasusMove, meta: MetaFacts): Step {
  const step = stopMeta.step(pegasus, {
    id: getStopStepId(pegasus.consumer.name, meta.name),
    host: meta.name,
    params: { ...toClusterParams(pegasus), ...toOverwritingParams(pegasus), which: "backup" },
    // The meta must stay stopped until the plan ends, so a resumed run checks this step again.
    lasting: true,
  });
  return dropUndoIfMetadataDamaged(pegasus, step);
}

export function stopPrimaryStep(
  pegasus: PegasusMove,
  meta: MetaFacts,
  { autoRestarts }: { readonly autoRestarts: boolean },
): Step {
  const step = stopMeta.step(pegasus, {
    id: getStopStepId(pegasus.consumer.name, meta.name),
    host: meta.name,
    // `toMetaParams` is `toClusterParams` plus the auto-restart, which only the primary has.
    params: { ...toMetaParams(pegasus, { autoRestarts }), ...toOverwritingParams(pegasus), which: "primary" },
    lasting: true,
    // The param tells the step's own code about the auto-restart. The engine reads no params, so this flag tells it too.
    ...(autoRestarts && { restartsByItself: true }),
  });
  return dropUndoIfMetadataDamaged(pegasus, step);
}

/**
 * The undo starts the meta again. On metadata that is damaged or gone, the meta would create default tables with the ids
 * of real tables. A leader that has just answered shows that the metadata works, whatever the record says.
 * @param step a planned step, whose `undo` is the text without which the engine does not undo it
 */
function dropUndoIfMetadataDamaged({ facts }: PegasusMove, step: Step): Step {
  const hasLeaderAnswered = facts.obtainedFrom === "leader";
  const mustStayDown = facts.record?.isDamaged && !hasLeaderAnswered;
  return mustStayDown ? { ...step, undo: undefined } : step;
}

/** Names the consumer, because one move may stop the metas of two clusters on the same host. */
export function getStopStepId(consumer: string, meta: string): string {
  return `stop meta ${meta} of ${consumer}`;
}

/**
 * Stops the meta that ran the recovery, so that it is started afresh: the recovering process never enables duplication
 * or partition split.
 */
export function stopRecoveredMetaStep(pegasus: PegasusMove, meta: MetaFacts): Step {
  return stopMeta.step(pegasus, {
    id: getStopRecoveredMetaStepId(meta.name),
    host: meta.name,
    // No copy follows, so there is nothing for `refuseOverwriting` to check.
    params: { ...toClusterParams(pegasus), copiesOver: false, which: "recovered" },
  });
}

export function getStopRecoveredMetaStepId(meta: string): string {
  return `stop recovered meta ${meta}`;
}

export const stopMeta = definePegasusStep({
  kind: "pg.stop",
  role: "suspend",
  params: metaParams.extend({
    ...overwritingParams.shape,
    which: z.enum(["backup", "primary", "recovered"]),
  }),
  /** Both times are by the operator's clock. The result is empty if the meta was not running. */
  result: serviceLeaseSchema.extend({ stoppedAt: z.iso.datetime().optional() }),
  describe({ consumer: { start, stop }, params }) {
    // Without a text for `undo`, the stop after a recovery is never undone.
    if (params.which === "recovered") return { role: "prepare", action: `stop after the recovery: ${stop}` };
    return {
      action: `stop (${params.which} meta): ${stop}${formatAutoRestartNote(params)}`,
      undo: `start: ${start}`,
    };
  },
  // The engine calls `observe` both before and after `apply`. After `apply`, `observe` also begins to send the
  // signals that hold off its auto-restart.
  observe: (context) => observeStoppedAndBlockRestart(getStepMetaServer(context)),
  async apply(context) {
    const meta = getStepMetaServer(context);
    await refuseOverwriting(context, [{ name: meta.host.name, port: meta.args.port }]);
    const stoppedAt = new Date().toISOString();
    await stopService(meta);
    if (context.params.which !== "primary") return { stoppedAt };

    // The primary stops last, so from now on no meta renews the replica servers' leases. They keep serving their clients
    // until the leases expire, and the report counts the pause only from that time, `servesUntil`.
    const record = context.resultIfAny(recordCluster, getRecordStepId(context.consumer.name));
    return { stoppedAt, servesUntil: computeServiceEnd(stoppedAt, record) };
  },
  undo: (context) => undoStop(context),
  canSkipUndo: (context, failure) => canSkipUndoOfStop(context, failure),
});
