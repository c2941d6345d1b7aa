/**
 * The step that starts a Pegasus meta server ("meta") on the destination, and waits until the meta is ready there
 * (`meta-readiness.ts`). It has three uses:
 *
 * | start            | of which meta                                        | ready once it                         |
 * | ---------------- | ---------------------------------------------------- | ------------------------------------- |
 * | of the primary   | the meta that led before the move                    | leads, or knows a leader              |
 * | of a backup      | each other meta, just after the primary              | knows the leader                      |
 * | for a *recovery* | the meta that rebuilds the metadata in an empty root | waits for the shell command `recover` |
 *
 * The first two are marked `startsAgain`: if a resumed run finds the meta stopped, as after a reboot, it repeats the start.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { serviceLeaseSchema } from "../../../engine/timeline";
import { waitFor } from "../../../engine/wait";
import { isAcceptingConnections } from "../../../host/dial-with-deadline";
import type { MetaFacts, PegasusMove } from "../facts";
import { stopService } from "../meta-service";
import { getStepMetaServer } from "./context";
import { definePegasusStep } from "./define";
import {
  isStartForRecovery,
  observeProcessState,
  observeReady,
  startParams,
  type StartContext,
} from "./meta-readiness";
import { toClusterParams } from "./params";
import { startOrRestartUntilReady } from "./start-and-wait";

/** The longest that a backup waits for the primary to listen. If the primary fails to start, the backup has to lead. */
const HEAD_START_MS = 2000;

/** Starts the first meta. This is the point of no return, because tables may then change on the destination. */
export function startPrimaryStep(pegasus: PegasusMove, meta: MetaFacts): Step {
  return startMeta.step(pegasus, {
    id: getStartStepId(meta.name),
    host: meta.name,
    params: { ...toClusterParams(pegasus), until: "leads" },
    startsAgain: true,
    pointOfNoReturn: true,
  });
}

/**
 * Starts a backup just after the primary, in the same stage. Replica servers try the metas in turn, and each stopped
 * meta costs seconds of their lease, whereas a running backup redirects them to the leader immediately.
 */
export function startBackupStep(pegasus: PegasusMove, meta: MetaFacts, primary: MetaFacts): Step {
  return startMeta.step(pegasus, {
    id: getStartStepId(meta.name),
    host: meta.name,
    params: { ...toClusterParams(pegasus), until: "leads", behind: primary.name },
    startsAgain: true,
  });
}

/**
 * Starts the meta that rebuilds the metadata. If the meta exits during the recovery, the root may be half filled, so
 * a resumed run begins again with an empty root.
 * @param options `runsUntil`: the id of the step that follows `recover`. The meta must keep running until that step begins
 */
export function startForRecoveryStep(
  pegasus: PegasusMove,
  meta: MetaFacts,
  { runsUntil }: { readonly runsUntil: string },
): Step {
  return startMeta.step(pegasus, {
    id: getStartForRecoveryStepId(meta.name),
    host: meta.name,
    params: { ...toClusterParams(pegasus), until: "waits" },
    holdsUntil: runsUntil,
  });
}

export function getStartStepId(meta: string): string {
  return `start meta ${meta}`;
}

export function getStartForRecoveryStepId(meta: string): string {
  return `start for recovery ${meta}`;
}

export const startMeta = definePegasusStep({
  kind: "pg.start",
  role: "restart",
  params: startParams,
  /** `readyAt` is when the meta was ready, by the operator's clock. Absent if it was running already. */
  result: serviceLeaseSchema.extend({ readyAt: z.iso.datetime().optional() }),
  describe({ consumer: { start, stop }, params }) {
    // The engine undoes a step only if its description has an `undo`. So only the start for a recovery is ever undone.
    // That meta has served no client, and must stop before its file is restored.
    if (isStartForRecovery(params))
      return { role: "prepare", action: `${start}, until it waits for recover`, undo: `stop: ${stop}` };
    const isBackup = params.behind !== undefined;
    return { action: `${start}, until it ${isBackup ? "knows the leader" : "leads"}`, brief: start };
  },
  // Right after `apply`, the file may be newer than the process, because the user's start command may rewrite it.
  observe: (context) => observeReady(context, { toleratesNewerFile: context.applied }),
  async apply(context) {
    const [processState] = await Promise.all([observeProcessState(context), givePrimaryHeadStart(context)]);
    await startOrRestartUntilReady(context, processState);
    const readyAt = new Date().toISOString();
    if (isStartForRecovery(context.params)) return { readyAt };
    // The replica servers serve only while a leading meta renews their leases, which it now does again.
    return { readyAt, renewsLease: true as const };
  },
  undo: (context) => stopService(getStepMetaServer(context)),
});

/** In a backup's step, waits briefly until the primary listens. Returns at once in the other steps. */
async function givePrimaryHeadStart({ params, host, runtime }: StartContext): Promise<void> {
  const { metas, behind: primaryName } = params;
  const primary = metas.find(({ name }) => name === primaryName);
  if (!primary) return;
  const endpoint = { host, port: primary.port, address: runtime.host(primary.name).address };
  const observeListening = async () => ({
    done: await isAcceptingConnections(endpoint, HEAD_START_MS),
    found: "",
  });
  await waitFor(observeListening, { timeoutMs: HEAD_START_MS });
}
