/**
 * The steps that wait for a forwarded replica set. After every new session, ClickHouse activates its tables one by one. A
 * reload in that time makes activations fail, and those are retried only after tens of seconds.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { listHostNames } from "../../../arguments/hosts";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { mergeObservations, writableSchema, type Writable } from "../../../engine/timeline";
import { Deadline } from "../../../host/deadline";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import type { ReplicaServerFacts } from "../observe";
import { defineClickHouseStep, type Context, type Subject } from "./define";
import { observeHealth, stayingParams, waitForHealth, type HealthContext } from "./verify-healthy";

/** @param timeoutMs the longest wait. If the tables take longer, a later step observes the end of their pause */
export function observeResumedStep(
  subject: Subject,
  { name, staying }: ReplicaServerFacts,
  timeoutMs: number,
): Step {
  const id = `resumed ${subject.consumer.name} ${name}`;
  return observeResumed.step(subject, { id, host: name, params: { staying, timeoutMs } });
}

/** Tables that make no progress may be waiting for one of the steps that follow. */
const RESUME_STALL_TIMEOUT_MS = 5_000;

/** Measures the pause, and keeps the following steps from competing with the activation. Never fails. */
export const observeResumed = defineClickHouseStep({
  kind: "ck.observeResumed",
  role: "cleanup",
  params: stayingParams.extend({ timeoutMs: z.int().positive() }),
  result: writableSchema,
  describe: () => ({ action: "wait briefly until the replicated tables are writable again" }),
  observe: createAlwaysApplyObserver("waited", "not waited yet"),
  async apply(context) {
    const { timeoutMs } = context.params;
    const waiting = waitForHealth(selectServer(context, context.step.host), {
      stallMs: RESUME_STALL_TIMEOUT_MS,
      deadline: new Deadline(timeoutMs),
    });
    // A query to an unreachable host may take much longer than the wait.
    const health = await Promise.race([waiting, sleep(timeoutMs, undefined, { ref: false })]);
    if (health && !health.done && health.remaining === undefined)
      context.warn(`${context.step.host}: ClickHouse is not writable yet: ${health.found}`);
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
    const isActivating = !first.done && first.remaining !== undefined;
    const health = isActivating ? await waitForHealth(own, { stallMs: OWN_STALL_TIMEOUT_MS }) : first;
    if (!health.done) return {};
    return mergeObservations([first.result, health.result, ...(await awaitWritablePeers(context))]);
  },
});

/**
 * @returns what was observed on each of the other servers
 * @throws MigrationError if another server's tables stop becoming writable
 */
export async function awaitWritablePeers(context: Context<ServerParams>): Promise<(Writable | undefined)[]> {
  const results = [];
  for (const name of listHostNames(context.consumer.hosts).filter((peer) => peer !== context.host.name)) {
    const { done, found, result } = await waitForHealth(selectServer(context, name));
    results.push(result);
    if (!done)
      throw new MigrationError(
        "clickhouse-peer-unhealthy",
        `${context.host.name} was not repointed, because the ClickHouse replica ${name} could not serve in the meantime: ${found}. ` +
          `Repair ${name}, or take it out of the consumer's hosts. Then run the same command again.`,
      );
  }
  return results;
}

type ServerParams = z.output<typeof stayingParams>;

/** Returns the context for observing one server's own tables, whatever the state of the other replicas. */
export function selectServer(context: Context<ServerParams>, name: string): HealthContext {
  const params = { staying: context.params.staying, alone: true as const };
  return { ...context, host: name === context.step.host ? context.host : context.runtime.host(name), params };
}
