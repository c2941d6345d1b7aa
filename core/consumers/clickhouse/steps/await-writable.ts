/**
 * The steps that wait for a forwarded replica set. After every new session, ClickHouse activates its tables one by one. A
 * reload in that time makes activations fail, and those are retried only after tens of seconds.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { z } from "zod";
import { listHostNames } from "../../../arguments/hosts";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { writableSchema } from "../../../engine/timeline";
import { waitFor } from "../../../engine/wait";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import type { ReplicaServerFacts } from "../observe";
import { defineClickHouseStep, type Context, type Subject } from "./define";
import { observeHealth, stayingParams, waitForHealth, type HealthContext } from "./verify-healthy";

export function observeResumedStep(subject: Subject, { name, staying }: ReplicaServerFacts): Step {
  const id = `resumed ${subject.consumer.name} ${name}`;
  return observeResumed.step(subject, { id, host: name, params: { staying } });
}

/** Paused consumers wait for the move to end. If the tables take longer, the repointing observes the end of their pause. */
const RESUME_TIMEOUT_MS = 2_000;

/** Only measures the pause, so it never fails. */
export const observeResumed = defineClickHouseStep({
  kind: "ck.observeResumed",
  role: "cleanup",
  params: stayingParams,
  result: writableSchema,
  describe: () => ({ action: "record when the replicated tables are writable again" }),
  observe: createAlwaysApplyObserver("recorded", "not recorded yet"),
  async apply(context) {
    const waiting = waitFor(() => observeHealth(selectServer(context, context.step.host)), {
      timeoutMs: RESUME_TIMEOUT_MS,
    });
    // A query to an unreachable host takes much longer than the wait.
    const health = await Promise.race([waiting, sleep(RESUME_TIMEOUT_MS, undefined, { ref: false })]);
    return health?.result ?? {};
  },
});

export function awaitWritableStep(subject: Subject, { name, staying }: ReplicaServerFacts): Step {
  return awaitWritable.step(subject, { id: `ready ${name}`, host: name, params: { staying } });
}

/** Far below the 143 s for which inserts are retried, because the repointing may be what the tables are waiting for. */
const OWN_STALL_TIMEOUT_MS = 30_000;

/** Runs before a server's files are edited. A server whose own tables do not work loses nothing, and goes ahead. */
export const awaitWritable = defineClickHouseStep({
  kind: "ck.awaitWritable",
  role: "prepare",
  params: stayingParams,
  result: writableSchema,
  describe: () => ({ action: "wait until the tables of all replicas are writable" }),
  observe: createAlwaysApplyObserver("waited", "not waited yet"),
  async apply(context) {
    const own = selectServer(context, context.step.host);
    const first = await observeHealth(own);
    const isActivating = !first.done && first.unhealthyTables !== undefined;
    const health = isActivating ? await waitForHealth(own, OWN_STALL_TIMEOUT_MS) : first;
    if (!health.done) return {};
    await awaitWritablePeers(context);
    return { writableAt: new Date().toISOString() };
  },
});

/** @throws MigrationError if another server's tables stop becoming writable */
export async function awaitWritablePeers(context: Context<ServerParams>): Promise<void> {
  for (const name of listHostNames(context.consumer.hosts).filter((peer) => peer !== context.host.name)) {
    const { done, found } = await waitForHealth(selectServer(context, name));
    if (!done)
      throw new MigrationError(
        "clickhouse-peer-unhealthy",
        `${context.host.name} was not repointed, because the ClickHouse replica ${name} could not serve in the meantime: ${found}. ` +
          `Repair ${name}, or take it out of the consumer's hosts. Then run the same command again.`,
      );
  }
}

type ServerParams = z.output<typeof stayingParams>;

/** Returns the context for observing one server's own tables, whatever the state of the other replicas. */
export function selectServer(context: Context<ServerParams>, name: string): HealthContext {
  const params = { staying: context.params.staying, alone: true as const };
  return { ...context, host: name === context.step.host ? context.host : context.runtime.host(name), params };
}
