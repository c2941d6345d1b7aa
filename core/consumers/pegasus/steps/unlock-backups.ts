/**
 * Takes the stopped backups out of the queue for the metas' lock. A meta does not close its session, so its lock node
 * stays until the session times out: 10 to 60 s. If the primary came back on this ensemble, it would have to wait behind
 * those nodes, and the leases would end. A meta that starts removes its own old node in the same way.
 */
import type { Direction } from "../../driver";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineStep, runsOnce } from "../../../zookeeper/define-step";
import type { World } from "../../../transports/contract";
import { connectZooKeeper, KeeperError } from "../../../zookeeper/client/zkwire";
import { isFree } from "../../../zookeeper/service/stop-server";
import { znodesOf } from "../check";
import type { MetaFacts, Pegasus } from "../observe";
import type { AskedMeta } from "../shell";

interface Args {
  /** Hosts of the ensemble that is left. */
  readonly ensemble: { readonly hosts: readonly string[]; readonly clientPort: number };
  /** Path of the queue, with the chroot. Absent if it is not known. */
  readonly queue?: string;
  readonly metas: readonly AskedMeta[];
}

/** Empty without backups. */
export function unlockBackupsSteps(
  { desired, facts }: Pegasus,
  backups: readonly MetaFacts[],
  { from }: Direction,
): Step[] {
  if (backups.length === 0) return [];
  return [
    unlockBackups.step({
      id: `unlock backups of ${desired.name}`,
      host: facts.metas[0]?.name ?? "ops",
      args: {
        ensemble: { hosts: from.servers.map(({ name }) => name), clientPort: from.clientPort },
        queue: znodesOf(desired, facts)?.queue,
        metas: backups.map(({ name, port, names }) => ({ name, port, names })),
      },
      says: "remove the lock nodes that the stopped backups have left",
    }),
  ];
}

export const unlockBackups = defineStep<Args>({
  kind: "pg.unlock",
  observe: runsOnce("tried", "not tried by this process"),
  async apply({ args, world, say }) {
    let reason = "their path is not known";
    // The path may come from a journal.
    if (args.queue?.endsWith("/dsn.meta.server.leader")) {
      for (const via of args.ensemble.hosts) {
        try {
          return { removed: await removeLocks(world, { ...args, queue: args.queue }, via) };
        } catch (error) {
          if (!(error instanceof MigrationError) && !(error instanceof KeeperError)) throw error;
          reason = error.message;
        }
      }
    }
    // The move does not depend on it.
    say(`the lock nodes stay until their sessions end, so a primary that comes back leads later: ${reason}`);
    return { removed: 0 };
  },
});

async function removeLocks(
  world: World,
  { ensemble, queue, metas }: Required<Args>,
  via: string,
): Promise<number> {
  const client = await connectZooKeeper({ host: world.host(via), port: ensemble.clientPort });
  try {
    let removed = 0;
    for (const child of (await client.getChildren(queue)).children) {
      const owner = String((await client.getData(`${queue}/${child}`)).data);
      const meta = metas.find(({ names }) => names.includes(owner));
      // We look after the node was listed. So it cannot belong to a meta that was started since.
      if (!meta || !(await isFree({ host: world.host(meta.name), port: meta.port })).done) continue;
      await client.delete(`${queue}/${child}`);
      removed++;
    }
    return removed;
  } finally {
    await client.close();
  }
}
