/**
 * Waits until every replica server has stopped serving, because a server that still serves from the old metadata
 * ignores the new metadata, or exits. No meta may start meanwhile, since that would renew the leases.
 */
import { setTimeout as pause } from "node:timers/promises";
import { z } from "zod";
import { MigrationError, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { observePortFree } from "../../../zookeeper/server/stop-server";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import type { RuntimeContext } from "../../../zookeeper/steps/definition/runtime";
import { getClusterZnodes, undeclaredMetaRunsProblem } from "../check";
import { observeOtherMetas } from "../metadata";
import type { PegasusMove } from "../observe";
import type { MetaPort } from "../running-metas";
import { clusterParams, definePegasusStep, listDeclaredMetas, toClusterParams, type Context } from "./define";

const params = clusterParams.extend({
  seconds: z.number(),
  /** The znode of the lock's queue on `from`. Set if no leader has confirmed that `metas` is complete. */
  queue: z.string().startsWith("/").optional(),
});

export function waitForLeasesStep(pegasus: PegasusMove): Step {
  const { consumer, facts } = pegasus;
  const seconds = facts.record?.leaseSeconds ?? facts.leaseWindow.stoppedAfter;
  const queue = facts.record?.isDeclared ? getClusterZnodes(consumer, facts)?.queue : undefined;
  return waitForLeases.step(pegasus, {
    id: `leases of ${consumer.name}`,
    host: facts.metas[0]?.name,
    params: { ...toClusterParams(pegasus), seconds, queue },
  });
}

export const waitForLeases = definePegasusStep({
  kind: "pg.awaitLeases",
  role: "fence",
  params,
  describe: ({ params }) => ({
    action: `wait ${params.seconds} s with every meta down: until each replica server's lease has run out`,
  }),
  observe: createAlwaysApplyObserver("every lease has run out", "not waited for"),
  async apply(context) {
    const { seconds } = context.params;
    await assertNoOtherMeta(context);
    const until = performance.now() + seconds * 1000;
    for (;;) {
      await assertAllMetasDown(context.runtime, listDeclaredMetas(context));
      const left = until - performance.now();
      if (left <= 0) break;
      await pause(Math.min(left, 1000));
    }
    await assertNoOtherMeta(context);
    return { seconds };
  },
});

/** An unreadable `from` passes, because a recovery is the way out of a lost ensemble. `server_list` was checked instead. */
async function assertNoOtherMeta(context: Context<typeof params>): Promise<void> {
  const { queue } = context.params;
  if (queue === undefined) return;
  const others = (await observeOtherMetas(context.from, queue, listDeclaredMetas(context))) ?? [];
  if (others.length > 0) throw new Refusal([undeclaredMetaRunsProblem(context.consumer.name, others)]);
}

async function assertAllMetasDown(runtime: RuntimeContext, metas: readonly MetaPort[]): Promise<void> {
  for (const { name, port } of metas) {
    const observation = await observePortFree({ host: runtime.host(name), port });
    if (!observation.done)
      throw new MigrationError(
        "pegasus-meta-started-in-lease-wait",
        `${name}: ${observation.found}: somebody started a meta server too early. All meta servers must stay down until the replica servers' leases expire, and this one ran while the leases had to run out. Stop it, and run the same command again.`,
      );
  }
}
