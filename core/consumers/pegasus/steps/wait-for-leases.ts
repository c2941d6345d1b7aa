/**
 * Waits until every replica server has stopped serving, because a server that still serves from the old metadata
 * ignores the new metadata, or exits. No meta may start meanwhile, since that would renew the leases.
 */
import { setTimeout as pause } from "node:timers/promises";
import { z } from "zod";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { observePortFree } from "../../../zookeeper/server/stop-server";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import type { RuntimeContext } from "../../../zookeeper/steps/definition/runtime";
import type { PegasusMove } from "../observe";
import type { MetaPort } from "../running-metas";
import { clusterParams, definePegasusStep, listDeclaredMetas, toClusterParams } from "./define";

export function waitForLeasesStep(pegasus: PegasusMove): Step {
  const { consumer, facts } = pegasus;
  const seconds = facts.record?.leaseSeconds ?? facts.leaseWindow.stoppedAfter;
  const params = { ...toClusterParams(pegasus), seconds };
  return waitForLeases.step(pegasus, {
    id: `leases of ${consumer.name}`,
    host: facts.metas[0]?.name,
    params,
  });
}

export const waitForLeases = definePegasusStep({
  kind: "pg.awaitLeases",
  role: "fence",
  params: clusterParams.extend({ seconds: z.number() }),
  describe: ({ params }) => ({
    action: `wait ${params.seconds} s with every meta down: until each replica server's lease has run out`,
  }),
  observe: createAlwaysApplyObserver("every lease has run out", "not waited for"),
  async apply(context) {
    const { seconds } = context.params;
    const until = performance.now() + seconds * 1000;
    for (;;) {
      await assertAllMetasDown(context.runtime, listDeclaredMetas(context));
      const left = until - performance.now();
      if (left <= 0) return { seconds };
      await pause(Math.min(left, 1000));
    }
  },
});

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
