/**
 * The step of a rolling restart: restarts one Pegasus meta server ("meta") with its edited config.ini, while the other
 * metas keep running. The leader may have changed since planning, so the step finds out whether this meta leads.
 *
 * 1. If the meta leads, require a running backup, and save the _meta level_ in a file on the host. The level says how much
 *    the leader may change, and exists only in the leader's memory.
 * 2. Stop and start the meta, and wait until it knows who leads.
 * 3. Give the saved level to the new leader, and remove the file.
 *
 * A backup takes over in step 2, but only once the old leader has started again. A meta does not close its session when it
 * stops, so its lock node stays until the restarted process removes it (Pegasus: `lock_struct::after_get_lock_owner`),
 * or the session times out. That is why the stop and the start are one detached command (`../meta-service.ts`).
 */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import { getSecondsSince } from "../../../engine/execution";
import type { Step } from "../../../engine/step";
import { removePath } from "../../../host/safe-paths";
import { createMigrationDirectory, getMigrationDirectory } from "../../../journal/state-directory";
import { refuseDamagedCopies } from "../../../journal/stored-record";
import type { MetaFacts, PegasusMove } from "../facts";
import { readConfiguredLevel, restoreMetaLevel } from "../level";
import { formatShellFailure } from "../read/answer";
import { CLUSTER_INFO } from "../read/cluster-info";
import { META_LEVELS, type MetaLevel } from "../read/meta-level";
import { areAllMetasDown } from "../running-metas";
import { queryShell } from "../shell";
import { getShellLocation, listDeclaredMetas, type Context } from "./context";
import { definePegasusStep } from "./define";
import { observeProcessState, observeReady, startParams } from "./meta-readiness";
import { toClusterParams } from "./params";
import { startOrRestartUntilReady } from "./start-and-wait";

export function restartMetaStep(pegasus: PegasusMove, meta: MetaFacts): Step {
  return restartMeta.step(pegasus, {
    id: getRestartStepId(meta.name),
    host: meta.name,
    // `leads` means that the meta is ready once it knows a leader, which need not be itself.
    params: { ...toClusterParams(pegasus), until: "leads" },
    // If a reboot has stopped the meta again, a resumed run continues from this step.
    startsAgain: true,
    pointOfNoReturn: true,
  });
}

export function getRestartStepId(meta: string): string {
  return `restart meta ${meta}`;
}

export const restartMeta = definePegasusStep({
  kind: "pg.restart",
  role: "restart",
  params: startParams,
  result: z.object({
    /** From the leader's stop command until a leader was seen again, so an upper bound. Absent if this meta did not lead. */
    leaderlessSeconds: z.number().optional(),
  }),
  describe: ({ consumer: { start, stop } }) => ({
    action: `restart with one detached command, until it knows the leader: ${stop}; ${start}`,
    brief: `${stop}; ${start}`,
  }),
  async observe(context) {
    // This file remains if a run was interrupted after it had stopped the leader, and before it had restored the level.
    if (await context.host.readFile(getLevelPath(context)))
      return { done: false, found: "the meta level has not been restored" };
    // The user's start command may rewrite config.ini. So once this step has restarted the meta, a file that is newer than
    // the process does not mean that the meta has missed the edit.
    return observeReady(context, { toleratesNewerFile: context.applied });
  },
  async apply(context) {
    const processState = await observeProcessState(context);
    // Only a meta that runs with an outdated configuration is stopped, so no other has to hand over the lead.
    const leader = processState === "outdated" ? await askIfLeader(context) : undefined;
    if (leader) {
      await requireRunningBackup(context);
      await saveLevel(context, leader.effectiveLevel);
    }

    const restartBeganAt = performance.now();
    await startOrRestartUntilReady(context, processState);
    const leaderlessSeconds = getSecondsSince(restartBeganAt);

    await restoreSavedLevel(context);
    return leader ? { leaderlessSeconds } : {};
  },
});

/** @returns undefined if this meta is a backup, or does not answer */
async function askIfLeader(context: Context): Promise<{ readonly effectiveLevel: MetaLevel } | undefined> {
  const { host, runtime, log } = context;
  const answer = await queryShell(runtime, getShellLocation(context), {
    ...CLUSTER_INFO,
    through: host.name,
  });
  if (!answer.ok) {
    log(`restarting a meta that does not answer: ${formatShellFailure(answer.failure)}`);
    return undefined;
  }
  const { primaryMetaServer = "", level } = answer.value;
  const isLeader = listDeclaredMetas(context).some(
    ({ name, names: addresses }) => name === host.name && addresses.includes(primaryMetaServer),
  );
  return isLeader ? { effectiveLevel: level } : undefined;
}

/** A cluster that has only one meta passes. */
async function requireRunningBackup(context: Context): Promise<void> {
  const backups = listDeclaredMetas(context).filter(({ name }) => name !== context.host.name);
  if (backups.length === 0) return;
  if (await areAllMetasDown(context.runtime, backups))
    throw new MigrationError(
      "pegasus-no-backup-runs",
      `no meta server runs on ${backups.map(({ name }) => name).join(", ")}, so no backup could take ` +
        "over. The primary was not restarted. Check the backups' logs, start them, and run the same command again.",
    );
}

/** Saves the level that the operator has set. The effective level is lower while too few replica servers are alive. */
async function saveLevel(context: Context, effectiveLevel: MetaLevel): Promise<void> {
  const { host, runtime } = context;
  await createMigrationDirectory(host, runtime.migration);
  const configuredLevel = await readConfiguredLevel(runtime, getShellLocation(context), effectiveLevel);
  await host.writeFile(getLevelPath(context), configuredLevel);
}

/** The file may also be from an interrupted run, so it is looked for even if this run has saved nothing. */
async function restoreSavedLevel(context: Context): Promise<void> {
  const { host, runtime } = context;
  const saved = await host.readFile(getLevelPath(context));
  if (!saved) return;
  const level = META_LEVELS.find((known) => known === String(saved));
  if (level === undefined)
    throw refuseDamagedCopies([{ host: host.name, state: "damaged" }], getLevelPath(context), {
      ifRemoved: "The meta level is then not restored, so set it with set_meta_level in Pegasus's shell.",
    });
  await restoreMetaLevel(runtime, getShellLocation(context), level);
  await removePath(host, getLevelPath(context));
}

/** The file that holds the meta level from the stop of the leader until the level is restored. */
function getLevelPath({ runtime, consumer }: Context): string {
  return `${getMigrationDirectory(runtime.migration)}/${consumer.name}-level`;
}
