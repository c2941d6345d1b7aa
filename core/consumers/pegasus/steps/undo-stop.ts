/**
 * Undoes the stop of a Pegasus meta server ("meta"), for the step in `stop-meta.ts`. The meta is started on the old
 * ensemble again. The undo then waits for a leader, because the cluster must be usable as soon as the undo is reported.
 */
import { ask, isConfirmed } from "../../../engine/ask";
import { HostUnreachable, isRemovedHostError, MigrationError } from "../../../engine/errors";
import { waitFor } from "../../../engine/wait";
import { hasSameServers } from "../hosts-list";
import { observeLoadedConfig } from "../loaded-config";
import { restartService, startService } from "../meta-service";
import { formatShellFailure } from "../read/answer";
import { CLUSTER_INFO } from "../read/cluster-info";
import { toRepointing } from "../repointing";
import { queryShell } from "../shell";
import type { ShellLocation } from "../shell-location";
import { getShellLocation, getStepMetaServer, type Context } from "./context";
import { LEAD_TIMEOUT_MS, requireRecoveryDisabled } from "./start-and-wait";

export async function undoStop(context: Context): Promise<void> {
  const meta = getStepMetaServer(context);
  await requireRecoveryDisabled(meta);
  await startService(meta);
  // The meta may have been running already, so that the start did nothing. Suppose that the move has pointed config.ini at
  // the destination, the host has then started the meta by itself, and the undo of the edit has restored the file. The
  // process still uses the destination then.
  if (await mayRunOnDestination(context)) await restartService(meta);
  await waitForLeader(context);
}

/**
 * An undo that has failed may be skipped if the meta's host is no longer declared, or is unreachable while another
 * meta leads.
 */
export async function canSkipUndoOfStop(context: Context, failure: Error): Promise<boolean> {
  const { step, runtime } = context;
  if (isRemovedHostError(failure, step.host)) return true;
  if (!(failure instanceof HostUnreachable)) return false;
  const leaderAnswer = await ask(queryShell(runtime, getShellLocation(context), CLUSTER_INFO));
  return isConfirmed(leaderAnswer, ({ ok }) => ok);
}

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
  return { ...shell, fallbackHosts: [...(shell.fallbackHosts ?? []), host] };
}
