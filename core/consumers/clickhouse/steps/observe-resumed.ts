/**
 * The step `ck.observeResumed` waits briefly until a ClickHouse server's tables are writable again. It is planned right
 * after the server has got a new ZooKeeper session, through a forwarded cutover or a reload. ClickHouse then activates
 * its tables one by one, and each table is read-only until its turn.
 *
 * The wait has two purposes. Its result tells the timeline when the server's write pause has ended, and it holds back
 * the following steps, which would slow down the activation. The step succeeds even if the tables stay read-only,
 * because a later step verifies them.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { writableSchema } from "../../../engine/timeline";
import { Deadline } from "../../../host/deadline";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import type { ServerFacts } from "../server-facts";
import { defineClickHouseStep, type Subject } from "./define";
import { ignoredEnsemblesParams, waitForTables } from "./table-health";

/** @param timeoutMs the longest wait. If the tables take longer, a later step observes the end of their pause */
export function observeResumedStep(subject: Subject, server: ServerFacts, timeoutMs: number): Step {
  return observeResumed.step(subject, {
    id: `resumed ${subject.consumer.name} ${server.name}`,
    host: server.name,
    // `staying` names the server's ensembles that are not part of the migration. Their tables are not waited for.
    params: { staying: server.staying, timeoutMs },
  });
}

/**
 * How long to wait while no further table becomes writable. This is short, because the tables may stay read-only until a
 * later step reconnects the server, and waiting would delay that step.
 */
const STALL_TIMEOUT_MS = 5_000;

export const observeResumed = defineClickHouseStep({
  kind: "ck.observeResumed",
  role: "cleanup",
  params: ignoredEnsemblesParams.extend({ timeoutMs: z.int().positive() }),
  result: writableSchema,
  describe: () => ({ action: "wait briefly until the replicated tables are writable again" }),
  observe: createAlwaysApplyObserver("waited", "not waited yet"),
  async apply(context) {
    const { timeoutMs } = context.params;
    const waiting = waitForTables(context, { stallMs: STALL_TIMEOUT_MS, deadline: new Deadline(timeoutMs) });
    // The deadline is checked only between queries, and a query to an unreachable host may block for much longer.
    const timer = sleep(timeoutMs, "timed out" as const, { ref: false });
    const health = await Promise.race([waiting, timer]);
    if (health === "timed out") return {};

    if (health.state === "no answer" || health.state === "host down")
      context.warn(`${context.step.host}: ClickHouse is not writable yet: ${health.found}`);
    return health.times;
  },
});
