/**
 * The step that runs the canary (`../canary.ts`), which creates, fills, reads and drops a replicated table: before the write
 * pause, and again after the repointing. Replicas whose hosts are down are left out.
 */
import { z } from "zod";
import { listHostNames } from "../../../arguments/hosts";
import { ask } from "../../../engine/ask";
import type { Step } from "../../../engine/step";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { countDeferrableHosts, findDownHosts } from "../../down-hosts";
import { runClickHouseCanary } from "../canary";
import { MAIN_ENSEMBLE } from "../loaded-config";
import { listServers } from "../server";
import type { ServerFacts } from "../server-facts";
import { defineClickHouseStep, type Subject } from "./define";

/** Returns no steps if the canary is disabled. */
export function tryCanarySteps(subject: Subject, servers: readonly ServerFacts[], id: string): Step[] {
  if (!subject.consumer.canary) return [];
  const ensemble = findAuxiliaryEnsembleToTest(servers);
  return [tryCanary.step(subject, { id, host: servers[0]?.name, params: { ensemble } })];
}

/**
 * A ClickHouse server may use several ZooKeeper ensembles: its main one, and named auxiliary ones. The canary must test
 * one that moves.
 * @returns undefined if the main ensemble is to be tested
 */
function findAuxiliaryEnsembleToTest(servers: readonly ServerFacts[]): string | undefined {
  for (const { moving = [] } of servers) {
    const movesOnlyAuxiliary = moving.length > 0 && !moving.includes(MAIN_ENSEMBLE);
    if (movesOnlyAuxiliary) return moving[0];
  }
  return undefined;
}

export const tryCanary = defineClickHouseStep({
  kind: "ck.canary",
  role: "verify",
  preview: { name: "ClickHouse's canary table", runs: "never" },
  /** The auxiliary ensemble to use if the main ensemble does not move. */
  params: z.object({
    ensemble: z
      .string()
      .regex(/^[^/:]+$/)
      .optional(),
  }),
  describe({ consumer: { query } }) {
    const distributed =
      query.cluster === undefined ? "" : `; the same by distributed DDL on cluster ${query.cluster}`;
    return {
      action: `canary: create a replicated table, insert, read on every other replica, drop it${distributed}`,
      brief: "canary",
      verifies: "a replicated test table works",
    };
  },
  observe: createAlwaysApplyObserver("the canary worked", "not tried yet"),
  async apply({ runtime, consumer, params: { ensemble } }) {
    const { database, cluster } = consumer.query;
    const servers = listServers({ runtime, consumer });
    const names = listHostNames(consumer.hosts);
    const runWithout = (downHosts: readonly string[]) =>
      runClickHouseCanary(
        servers.filter(({ host }) => !downHosts.includes(host.name)),
        { database, cluster, ensemble, migration: runtime.migration, lacksReplicas: downHosts.length > 0 },
      );
    const downBefore = names.filter((name) => runtime.state.downHosts.has(name));
    const firstAttempt = await ask(runWithout(downBefore));
    if (firstAttempt.state === "known") return firstAttempt.value;

    // Try once more only if another host has gone down, which explains the failure.
    const downNow = await findDownHosts(runtime, names);
    const hasLostHost = downNow.length !== downBefore.length;
    if (!hasLostHost || downNow.length > countDeferrableHosts(names.length)) throw firstAttempt.error;
    return runWithout(downNow);
  },
});
