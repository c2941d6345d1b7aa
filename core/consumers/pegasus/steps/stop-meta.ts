/**
 * The step that stops a Pegasus meta server ("meta"). It has two uses:
 * - A move stops the backups and then the primary, so that the metadata no longer changes. The replica servers keep
 *   serving until their leases expire, and the primary's step reports until when that is.
 * - After Pegasus has rebuilt its metadata (a *recovery*), the meta that did so is stopped.
 *
 * The primary may be set to *auto-restart*: its host then starts it again if this program falls silent
 * (`../meta-service.ts`). `undo` starts the meta and waits for a leader, because the cluster must be usable as soon as
 * the undo is reported.
 */
import { z } from "zod";
import { ask, isConfirmed } from "../../../engine/ask";
import { HostUnreachable, isRemovedHostError, MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { serviceLeaseSchema } from "../../../engine/timeline";
import { waitFor } from "../../../engine/wait";
import type { MetaFacts, PegasusMove } from "../facts";
import { hasSameServers } from "../hosts-list";
import { observeLoadedConfig } from "../loaded-config";
import { observeStoppedAndBlockRestart, restartService, startService, stopService } from "../meta-service";
import { overwritingParams, refuseOverwriting, toOverwritingParams } from "../overwriting";
import { formatShellFailure } from "../read/answer";
import { CLUSTER_INFO } from "../read/cluster-info";
import { computeServiceEnd } from "../record";
import { toRepointing } from "../repointing";
import { queryShell, type ShellLocation } from "../shell";
import { getShellLocation, getStepMetaServer, type Context } from "./context";
import { definePegasusStep } from "./define";
import { formatAutoRestartNote, metaParams, toClusterParams, toMetaParams } from "./params";
import { getRecordStepId, recordCluster } from "./record-cluster";
import { LEAD_TIMEOUT_MS, requireRecoveryDisabled } from "./start-and-wait";

export function stopBackupStep(pegasus: PegasusMove, meta: MetaFacts): Step {
  const step = stopMeta.step(pegasus, {
    id: getStopStepId(pegasus.consumer.name, meta.name),
    host: meta.name,
    params: { ...toClusterParams(pegasus), ...toOverwritingParams(pegasus), which: "backup" },
    lasting: true,
  });
  return removeUnsafeUndo(pegasus, step);
}

export function stopPrimaryStep(
  pegasus: PegasusMove,
  meta: MetaFacts,
  { autoRestarts }: { readonly autoRestarts: boolean },
): Step {
  const step = stopMeta.step(pegasus, {
    id: getStopStepId(pegasus.consumer.name, meta.name),
    host: meta.name,
    params: { ...toMetaParams(pegasus, { autoRestarts }), ...toOverwritingParams(pegasus), which: "primary" },
    lasting: true,
    // This is the engine's name for an auto-restart.
    ...(autoRestarts && { restartsByItself: true }),
  });
  return removeUnsafeUndo(pegasus, step);
}

/**
 * The undo starts the meta again. On metadata that is damaged or gone, the meta would create default tables with the ids
 * of real tables. A leader that has just answered shows that the metadata works, whatever the record says.
 */
function removeUnsafeUndo({ facts }: PegasusMove, step: Step): Step {
  const hasLeaderAnswered = facts.source === "leader";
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
  /** Has `stoppedAt` unless the meta was not running and, for the primary, `servesUntil`. Both are by the operator's clock. */
  result: serviceLeaseSchema.extend({ stoppedAt: z.iso.datetime().optional() }),
  describe({ consumer: { start, stop }, params }) {
    if (params.which === "recovered") return { role: "prepare", action: `stop after the recovery: ${stop}` };
    return {
      action: `stop (${params.which} meta): ${stop}${formatAutoRestartNote(params)}`,
      undo: `start: ${start}`,
    };
  },
  // The engine also observes right after `apply`. That observation begins to hold off the auto-restart.
  observe: (context) => observeStoppedAndBlockRestart(getStepMetaServer(context)),
  async apply(context) {
    const meta = getStepMetaServer(context);
    // A reboot may have started the meta on the destination since the cluster was recorded. The copy that follows this
    // stop would overwrite what the meta has written there, so the move is refused in that case.
    await refuseOverwriting(context, [{ name: meta.host.name, port: meta.args.port }]);
    const stoppedAt = new Date().toISOString();
    await stopService(meta);
    if (context.params.which !== "primary") return { stoppedAt };

    // The primary stops last, so from now on no meta renews the replica servers' leases.
    const record = context.resultIfAny(recordCluster, getRecordStepId(context.consumer.name));
    return { stoppedAt, servesUntil: computeServiceEnd(stoppedAt, record) };
  },
  async undo(context) {
    const meta = getStepMetaServer(context);
    await requireRecoveryDisabled(meta);
    // This does nothing if the meta's host has already started the meta.
    await startService(meta);
    // The host may have done so while config.ini named the destination. An earlier undo has restored the file since.
    if (await mayRunOnDestination(context)) await restartService(meta);
    await waitForLeader(context);
  },
  /** The undo may skip an unreachable meta as long as another meta leads. */
  async canSkipUndo(context, failure) {
    const { step, runtime } = context;
    if (isRemovedHostError(failure, step.host)) return true;
    if (!(failure instanceof HostUnreachable)) return false;
    const leaderAnswer = await ask(queryShell(runtime, getShellLocation(context), CLUSTER_INFO));
    return isConfirmed(leaderAnswer, ({ ok }) => ok);
  },
});

/** Whether the meta's process has loaded the destination's servers, or it cannot be told which servers it has loaded. */
async function mayRunOnDestination(context: Context): Promise<boolean> {
  const { host, args } = getStepMetaServer(context);
  const loaded = await observeLoadedConfig(host, args.port, toRepointing(context));
  if (!loaded) return false;
  return !loaded.isCertain || hasSameServers(loaded.hostsList, context.to.connectString);
}

/** Waits until a meta leads, which takes a moment after a start. */
async function waitForLeader(context: Context): Promise<void> {
  const { runtime, host } = context;
  const shell = addFallbackHost(getShellLocation(context), host.name);
  const observeLeader = async () => {
    const answer = await queryShell(runtime, shell, CLUSTER_INFO);
    return { done: answer.ok, found: answer.ok ? "a meta leads" : formatShellFailure(answer.failure) };
  };
  const observation = await waitFor(observeLeader, { timeoutMs: LEAD_TIMEOUT_MS, everyMs: 500 });
  if (observation.done) return;
  throw new MigrationError(
    "pegasus-no-leader-after-undo",
    `${host.name}: no meta server leads ${LEAD_TIMEOUT_MS / 1000} s after its start (${observation.found}). Check this meta server's log, fix the cause, and run the same command again.`,
  );
}

/** Lets Pegasus's shell also run on this host, because a failure of the shell's own host may have caused the undo. */
function addFallbackHost(shell: ShellLocation, host: string): ShellLocation {
  const runsOnOperatorsMachine = shell.on === undefined;
  if (runsOnOperatorsMachine) return shell;
  return { ...shell, others: [...(shell.others ?? []), host] };
}
