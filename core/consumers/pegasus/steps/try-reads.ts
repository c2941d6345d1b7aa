/**
 * Reads from each table before the meta servers stop. The verification waits only for the tables that could be read,
 * because a table may deny reads to the shell's user, or to everybody.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { observeCluster, type PegasusMove } from "../observe";
import { chooseTableReads, runTableReads } from "../table-reads";
import { clusterParams, definePegasusStep, getShellLocation, toClusterParams } from "./define";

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
    const cluster = await observeCluster(context.runtime, shell, []);
    if (typeof cluster === "string") return {};
    const reads = chooseTableReads(cluster.apps);
    const failed = new Set((await runTableReads(context.runtime, shell, reads)).map(({ id }) => id));
    return { readable: [...new Set(reads.map(({ id }) => id))].filter((id) => !failed.has(id)) };
  },
});
