/**
 * How the step that stops a server (`stop.ts`) is applied and observed, for each purpose of the stop:
 * - `abandon`: the server must accept no more writes, so it is also disabled.
 * - `retire`: the same for a server of `from` once the move is committed, with some cleaning up.
 * - `replace`: the plan gives the server new data.
 * - `plain`: the plan starts the server again as it is.
 *
 * The purpose `replace` is the first of four steps, which together give a server new data:
 *
 * 1. This step stops the server.
 * 2. The backup step renames its `version-2`, and disables the server by writing an invalid log into the new, empty
 *    `version-2`.
 * 3. The move copies its data there.
 * 4. The start step removes the invalid log, and starts the server. From then on, a resumed run no longer observes step 1.
 */
import type { Observation } from "../../../engine/step";
import { discardClosedState } from "../../server/closed";
import { hasBackup } from "../../server/data/backup";
import { hasStartBlockingTxnLog } from "../../server/disable";
import type { Server } from "../../server/ensemble";
import type { StepContext } from "../definition/define-step";
import { getBackUpStepId } from "../definition/step-ids";
import type { StopPurpose } from "./stop-purpose";

type Context = StepContext<unknown> & { readonly server: Server };

interface Behaviour {
  apply(context: Context): Promise<void>;
  observe(context: Context): Promise<Observation<never>>;
}

export const STOP_BEHAVIOURS: Readonly<Record<StopPurpose, Behaviour>> = {
  abandon: { apply: stopAndDisable, observe: (context) => observeDisabled(context, { timeoutFor: "step" }) },
  // The commit has just killed a retired server, and consumers are waiting.
  retire: { apply: retireServer, observe: (context) => observeDisabled(context, { timeoutFor: "cutover" }) },
  replace: { apply: stopUntilNextStart, observe: observeReadyForNewData },
  plain: { apply: stopUntilNextStart, observe: ({ server }) => server.observeStopped("step") },
};

/** Does not wait for the end of the stop command (`detach`), which shortens the write pause. */
async function stopAndDisable({ server }: Context): Promise<void> {
  await server.stop({ disable: true, detach: true });
}

async function retireServer(context: Context): Promise<void> {
  await stopAndDisable(context);
  // In a rollback, this server was the destination of the migration, and a firewall rule kept clients out until the
  // migration's commit. If that commit never reached this host, the rule is still there, so remove it.
  await discardClosedState(context.server);
}

async function stopUntilNextStart({ server, run }: Context): Promise<void> {
  // If this run has backed up the server's own data already, it is starting over, and the server holds its earlier copy.
  // The server is then disabled, so that no supervisor restarts it on that copy. Without a backup, it is only stopped.
  const holdsEarlierCopy = await hasBackup(server, run);
  // All that `zkServer.sh stop` does after its signal is to sleep for a second and remove the pid file, and the next start waits
  // for that. A user's command or a supervisor may still act on the server after its process has exited.
  const { managed, getCommands } = server.ensemble;
  const isStoppedByZkServer = managed !== undefined && !getCommands(server.name).isSupervised;
  await server.stop({ disable: holdsEarlierCopy, detach: isStoppedByZkServer });
}

/**
 * The step is done if the server is both stopped and disabled. The exception is a server that cannot be disabled, as on
 * a read-only disk. That must not block a rollback, so it is enough that this process has just tried.
 * @param options.timeoutFor chooses how long to wait for an address that neither accepts nor refuses a connection: the
 *   usual time of a `step`, or the short time of a `cutover`
 */
async function observeDisabled(
  { server, applied, log }: Context,
  { timeoutFor }: { readonly timeoutFor: "step" | "cutover" },
): Promise<Observation<never>> {
  const [stopped, isDisabled] = await Promise.all([server.observeStopped(timeoutFor), server.isDisabled()]);
  if (!stopped.done) return stopped;
  if (isDisabled) return stopped;
  if (!applied) return { done: false, found: "stopped but not disabled, and may have run since" };
  log("stopped, but could not be disabled: make sure that nobody starts it");
  return stopped;
}

/**
 * The step is done if the server is stopped, with one exception. If somebody has emptied the new `version-2` while the
 * run was interrupted, the step reports "not done". The resumed run then starts over, and so repeats steps 2 and 3.
 */
async function observeReadyForNewData(context: Context): Promise<Observation<never>> {
  const stopped = await context.server.observeStopped("step");
  if (stopped.done && (await hasLostPreparedFiles(context)))
    return { done: false, found: "stopped, but its version-2 was emptied or removed" };
  return stopped;
}

/** Between steps 2 and 4, the invalid log must be there. If it is gone, so are the other files. */
async function hasLostPreparedFiles({ server, has: isDoneInJournal }: Context): Promise<boolean> {
  if (!isDoneInJournal(getBackUpStepId(server))) return false;
  return !(await hasStartBlockingTxnLog(server.host, server.ensemble));
}
