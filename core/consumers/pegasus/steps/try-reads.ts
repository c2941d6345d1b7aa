/**
 * A step before Pegasus's meta servers stop: reads from each table, and records which reads have worked. The later
 * verification waits only for those tables, because a table may deny reads to the user of Pegasus's shell, or to
 * everybody.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import type { PegasusMove } from "../facts";
import { observeCluster } from "../query-cluster";
import { chooseTableReads, runTableReads } from "../table-reads";
import { getShellLocation } from "./context";
import { definePegasusStep } from "./define";
import { clusterParams, toClusterParams } from "./params";

export function tryReadsStep(pegasus: PegasusMove): Step {
  return tryReads.step(pegasus, {
    id: getTryReadsStepId(pegasus.consumer.name),
    host: pegasus.facts.shell.on,
    params: toClusterParams(pegasus),
  });
}

export function getTryReadsStepId(consumer: string): string {
  return `read tables of ${consumer}`;
}

export const tryReads = definePegasusStep({
  kind: "pg.tryReads",
  role: "prepare",
  params: clusterParams,
  /** The ids of the tables that could be read. Absent if no meta server leads. */
  result: z.object({ readable: z.array(z.number()).optional() }),
  describe: () => ({ action: "read from each table, to learn which tables the verification can read" }),
  observe: createAlwaysApplyObserver("read", "not read by this process"),
  async apply(context) {
    const shell = getShellLocation(context);
    const report = await observeCluster(context.runtime, shell);
    if (!report.ok) return {};
    const reads = chooseTableReads(report.cluster.apps);
    const failedReads = await runTableReads(context.runtime, shell, reads);
    const readableIds = new Set(reads.map(({ id }) => id));
    for (const { id } of failedReads) readableIds.delete(id);
    return { readable: [...readableIds] };
  },
});
