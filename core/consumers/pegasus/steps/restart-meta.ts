/**
 * The step of a rolling restart: restarts one Pegasus meta server ("meta") with its edited config.ini, while the other
 * metas keep running.
 *
 * The stop and the start are one detached command (`../meta-service.ts`). A meta does not close its session when it
 * stops, so no backup can lead until the restarted primary has removed its own stale lock node
 * (`lock_struct::after_get_lock_owner`). A primary that stayed down would block the lock for the whole session timeout.
 *
 * The step finds out whether the meta leads when it runs, because the leader may have changed since planning.
 */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import { getSecondsSince } from "../../../engine/execution";
import type { Step } from "../../../engine/step";
import { removePath } from "../../../host/safe-paths";
import { createMigrationDirectory, getMigrationDirectory } from "../../../journal/state-directory";
import type { MetaFacts, PegasusMove } from "../facts";
import { readConfiguredLevel, restoreMetaLevel } from "../level";
import { formatShellFailure } from "../read/answer";
import { CLUSTER_INFO } from "../read/cluster-info";
import type { MetaLevel } from "../read/meta-level";
import { areAllMetasDown } from "../running-metas";
import { queryShell } from "../shell";
import { getShellLocation, listDeclaredMetas, type Context } from "./context";
import { definePegasusStep } from "./define";
import { observeProcessState, observeReady, startParams } from "./meta-readiness";
import { toClusterParams } from "./params";
import { startAndWaitUntilReady } from "./start-and-wait";

export function restartMetaStep(pegasus: PegasusMove, meta: MetaFacts): Step {
  return restartMeta.step(pegasus, {
    id: getRestartStepId(meta.name),
    host: meta.name,
    params: { ...toClusterParams(pegasus), until: "leads" },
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
    return observeReady(context, { toleratesNewerFile: context.applied });
  },
  async apply(context) {
    const state = await observeProcessState(context);
    // The meta is stopped only if it runs with an outdated configuration. If it also leads, another meta has to take
    // over.
    const stopsLeader = state === "outdated" && (await prepareFailoverIfLeading(context));
    const stoppedAt = performance.now();
    await startAndWaitUntilReady(context, state);
    const leaderlessSeconds = getSecondsSince(stoppedAt);
    await restoreSavedLevel(context);
    return stopsLeader ? { leaderlessSeconds } : {};
  },
});

/**
 * If this meta leads, checks that a backup can take over, and saves the meta level. The level exists only in the leader's
 * memory, and is saved on the host so that a later run can restore it.
 * @returns whether this meta is known to lead
 */
async function prepareFailoverIfLeading(context: Context): Promise<boolean> {
  const { host, runtime, log } = context;
  const shell = getShellLocation(context);
  const metas = listDeclaredMetas(context);
  const answer = await queryShell(runtime, shell, { ...CLUSTER_INFO, through: host.name });
  if (!answer.ok) {
    log(`restarting a meta that does not answer: ${formatShellFailure(answer.failure)}`);
    return false;
  }
  const { primaryMetaServer = "", level } = answer.value;
  const isLeader = metas.some(
    ({ name, names: addresses }) => name === host.name && addresses.includes(primaryMetaServer),
  );
  if (!isLeader) return false;
  const backups = metas.filter(({ name }) => name !== host.name);
  if (backups.length > 0 && (await areAllMetasDown(runtime, backups)))
    throw new MigrationError(
      "pegasus-no-backup-runs",
      `no meta server runs on ${backups.map(({ name }) => name).join(", ")}, so no backup could take ` +
        "over. The primary was not restarted. Check the backups' logs, start them, and run the same command again.",
    );
  await createMigrationDirectory(host, runtime.migration);
  await host.writeFile(getLevelPath(context), await readConfiguredLevel(runtime, shell, level));
  return true;
}

async function restoreSavedLevel(context: Context): Promise<void> {
  const { host, runtime } = context;
  const saved = await host.readFile(getLevelPath(context));
  if (!saved) return;
  // `setMetaLevel` validates the value.
  await restoreMetaLevel(runtime, getShellLocation(context), String(saved) as MetaLevel);
  await removePath(host, getLevelPath(context));
}

/** The file that holds the meta level from the stop of the leader until the level is restored. */
function getLevelPath({ runtime, consumer }: Context): string {
  return `${getMigrationDirectory(runtime.migration)}/${consumer.name}-level`;
}
