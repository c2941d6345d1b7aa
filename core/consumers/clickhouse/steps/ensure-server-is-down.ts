/**
 * Stops a server that has escaped its fence, because a host reboot starts ClickHouse and clears the firewall rules. If
 * the abandoned ensemble keeps serving, such a server writes data that the copy lacks, and {@link checkNoneWasStarted}
 * then fails the repointing.
 */
import { z } from "zod";
import type { Observation, Step } from "../../../engine/step";
import {
  readUnexpectedStarts,
  recordUnexpectedStart,
  type StoppedConsumerServer,
} from "../../../journal/unexpected-starts";
import { nameParam } from "../../../zookeeper/steps/definition/define-step";
import { runServiceCommand } from "../../steps/service";
import { isBlocked } from "../block";
import { observeEnsembleConnections } from "../../connections";
import type { ReplicaServerFacts } from "../observe";
import { canReloadZooKeeperConfig } from "../version";
import { getReconnectStepId } from "./reconnect";
import { observeServerStopped } from "./stop-server";
import { defineClickHouseStep, type Context, type Subject } from "./define";

const params = z.object({
  /** The id of the move that fenced the server. */
  since: nameParam.optional(),
  /** Whether the server may have been fenced with firewall rules instead of being stopped. */
  mayBeBlocked: z.boolean(),
});
type Params = z.output<typeof params>;

/** `ranOn` describes the server's connections if it has run since it was fenced. */
const result = z.object({ ranOn: z.string().optional() });

export function ensureServerIsDownStep(
  subject: Subject,
  { name, version }: ReplicaServerFacts,
  since?: string,
): Step {
  return ensureServerIsDown.step(subject, {
    id: getServerDownStepId(name),
    host: name,
    params: { since, mayBeBlocked: canReloadZooKeeperConfig(version) },
    holdsUntil: getReconnectStepId(name),
  });
}

export function getServerDownStepId(server: string): string {
  return `clickhouse ${server} is down`;
}

export const ensureServerIsDown = defineClickHouseStep({
  kind: "ck.ensureStopped",
  role: "fence",
  params,
  result,
  describe: (step) => ({
    action: `make sure that ClickHouse is ${step.params.mayBeBlocked ? "still fenced" : "stopped"}`,
  }),
  async observe(context) {
    const observation = await observeFenced(context);
    return observation.done
      ? { ...observation, result: await readUnexpectedStartResult(context) }
      : observation;
  },
  async apply(context) {
    const { host, consumer, runtime } = context;
    const { done: isOnJoined, found } = await observeEnsembleConnections(host, context);
    if (!isOnJoined) await recordUnexpectedStart(runtime, toStoppedServer(context), found);
    await runServiceCommand(host, consumer.stop);
    return readUnexpectedStartResult(context);
  },
});

async function observeFenced(context: Context<Params>): Promise<Observation<never>> {
  const {
    host,
    runtime: { migration },
    consumer: { name: consumer },
    from: { side },
  } = context;
  const stopped = await observeServerStopped(context);
  if (stopped.done || !context.params.mayBeBlocked) return stopped;
  if (await isBlocked({ host, migration, consumer, side })) return { done: true, found: "blocked" };
  // Accept an unblocked server that is connected only to the destination: an earlier attempt has repointed it.
  const { done, found } = await observeEnsembleConnections(host, context);
  return { done, found };
}

async function readUnexpectedStartResult(context: Context<Params>): Promise<z.output<typeof result>> {
  const starts = await readUnexpectedStarts(context.runtime, toStoppedServer(context));
  return starts ? { ranOn: starts.on.join(", then ") } : {};
}

function toStoppedServer({ host, consumer, params: { since } }: Context<Params>): StoppedConsumerServer {
  return { host: host.name, consumer: consumer.name, since };
}
