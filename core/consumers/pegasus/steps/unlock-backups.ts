/**
 * A step after Pegasus's backup meta servers ("metas") have stopped: removes their nodes from the queue of the
 * ZooKeeper lock with which the metas elect their leader.
 *
 * A meta does not close its session, so its lock node remains until the session expires after 10 to 60 s. A primary
 * that restarted on this ensemble would wait behind those nodes until the replica servers' leases had expired. A
 * starting meta removes its own stale node in the same way.
 */
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { KeeperError, withClient } from "../../../zookeeper/protocol/client";
import type { Server } from "../../../zookeeper/server/ensemble";
import { observePortFree } from "../../../zookeeper/server/stop-server";
import { createAlwaysApplyObserver, nameParam } from "../../../zookeeper/steps/definition/define-step";
import type { MetaFacts, PegasusMove } from "../facts";
import { getClusterZnodes } from "../znodes";
import { listDeclaredMetas, type Context } from "./context";
import { definePegasusStep } from "./define";
import { clusterParams, toClusterParams } from "./params";

const params = clusterParams.extend({
  /** The znode of the queue, with the chroot. Absent if it is not known. */
  queue: z.string().endsWith("/dsn.meta.server.leader").optional(),
  backups: z.array(nameParam),
});

/** Returns no steps if the cluster has no backups. */
export function unlockBackupsSteps(pegasus: PegasusMove, backups: readonly MetaFacts[]): Step[] {
  const { consumer, facts } = pegasus;
  if (backups.length === 0) return [];
  return [
    unlockBackups.step(pegasus, {
      id: `unlock backups of ${consumer.name}`,
      host: facts.metas[0]?.name,
      params: {
        ...toClusterParams(pegasus),
        queue: getClusterZnodes(consumer, facts)?.queue,
        backups: backups.map(({ name }) => name),
      },
    }),
  ];
}

export const unlockBackups = definePegasusStep({
  kind: "pg.unlock",
  role: "suspend",
  params,
  describe: () => ({ action: "remove the lock nodes that the stopped backups have left" }),
  observe: createAlwaysApplyObserver("tried", "not tried by this process"),
  async apply(context) {
    const outcome = await unlockThroughAnyServer(context);
    if ("removed" in outcome) return outcome;
    // This step is only an optimization, so a failure is logged and the move continues.
    context.log(
      `the lock nodes stay until their sessions end, so a primary that comes back leads later: ${outcome.failure}`,
    );
    return { removed: 0 };
  },
});

/** Tries the ZooKeeper servers in turn. If all fail, returns the last failure. */
async function unlockThroughAnyServer(
  context: Context<typeof params>,
): Promise<{ readonly removed: number } | { readonly failure: string }> {
  const { queue } = context.params;
  let failure = "their path is not known";
  if (queue === undefined) return { failure };
  for (const server of context.from.servers) {
    try {
      return { removed: await deleteStoppedBackupLockNodes(context, queue, server) };
    } catch (error) {
      if (!(error instanceof MigrationError || error instanceof KeeperError)) throw error;
      failure = error.text;
    }
  }
  return { failure };
}

async function deleteStoppedBackupLockNodes(
  context: Context<typeof params>,
  queue: string,
  server: Server,
): Promise<number> {
  const { runtime } = context;
  const metas = listDeclaredMetas(context).filter(({ name }) => context.params.backups.includes(name));
  return withClient(server.connect(), async (client) => {
    let removed = 0;
    for (const child of (await client.getChildren(queue)).children) {
      const owner = String((await client.getData(`${queue}/${child}`)).data);
      const meta = metas.find(({ names }) => names.includes(owner));
      if (!meta) continue;
      // Check the meta after listing its node, so that the node cannot belong to a meta that has started since.
      const portIsFree = await observePortFree({ host: runtime.host(meta.name), port: meta.port });
      if (!portIsFree.done) continue;
      await client.delete(`${queue}/${child}`);
      removed++;
    }
    return removed;
  });
}
