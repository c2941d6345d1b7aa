/**
 * Keeps a rollback from waiting for a server of the target that is stopped or hung.
 *
 * Suppose that a host of the target was down during the migration, so that its steps were deferred. Deferred steps normally
 * run before any move. But if the host is back and its server does not work, these steps would hold up a rollback, which may
 * be urgent, and which is about to stop that server anyway.
 */
import { askEach, selectConfirmed } from "../../engine/ask";
import type { Step } from "../../engine/step";
import { isProcessUp } from "../../zookeeper/protocol/srvr";
import type { Server } from "../../zookeeper/server/ensemble";
import { readFence } from "../../zookeeper/server/fence/fence";
import { hasServingQuorum } from "../../zookeeper/server/quorum";
import type { MigrationContext } from "../state/context";

/**
 * Removes the steps of the target's servers that are down, if a rollback is due and a quorum of the target serves.
 * @param stages the deferred steps, stage by stage
 */
export async function omitStepsOfDownServers(
  { runtime, args, history }: MigrationContext,
  stages: readonly (readonly Step[])[],
): Promise<readonly (readonly Step[])[]> {
  const isRollbackDue = history.active === "target" && args.active === "source";
  if (!isRollbackDue) return stages;
  const target = runtime.ensemble("target");
  const hostsWithSteps = stages.flat().map(({ host }) => host);
  const serversWithSteps = target.servers.filter(({ name }) => hostsWithSteps.includes(name));
  if (serversWithSteps.length === 0 || !(await hasServingQuorum(target))) return stages;
  const downServers = selectConfirmed(await askEach(serversWithSteps, isDownAndUnfenced));
  const omitted = downServers.map(({ name }) => name);
  return stages.map((steps) => steps.filter(({ host }) => !omitted.includes(host)));
}

/** A server that an undo has left fenced must keep its steps, because the fence's firewall rules would fail the rollback's checks. */
async function isDownAndUnfenced(server: Server): Promise<boolean> {
  if (isProcessUp({ answer: await server.status() })) return false;
  const fence = await readFence(server.endpoint);
  return !fence;
}
