/**
 * Stops a server whose fence is gone: its host has booted, which starts it and clears the firewall. While the ensemble
 * that is left goes on serving, such a server writes there what the copy does not have. {@link checkNoneWasStarted} then stops the
 * repointing.
 */
import type { Direction } from "../../driver";
import type { ActiveSide } from "../../../engine/operation";
import type { Observation, Step } from "../../../engine/step";
import {
  readUnexpectedStarts,
  recordUnexpectedStart,
  type StoppedConsumerServer,
} from "../../../journal/unexpected-starts";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import { loginArgs } from "../asked-server";
import { isBlocked, sideNames } from "../block";
import { connected, sidesArgs, type SidesArgs } from "../connected";
import type { ClickHouseArgs } from "../args";
import type { ReplicaServerFacts } from "../observe";
import { reloadsZooKeeper } from "../version";
import { reconnectId } from "./reconnect";
import { isStopped, SERVICE_TIMEOUT_MS } from "./stop-server";

interface Args extends SidesArgs {
  readonly consumer: string;
  /** Id of the move that fenced it. */
  readonly since?: string;
  /** The user's command. */
  readonly stop: string;
  /** HTTP port. */
  readonly port: number;
  /** The side that is left, if the firewall may have fenced this server instead of a stop. */
  readonly blocked?: ActiveSide;
}

interface Result {
  /** What it was connected to, if it has run since it was fenced. */
  readonly ranOn?: string;
}

export function ensureServerIsDownStep(
  desired: ClickHouseArgs,
  { name, version }: ReplicaServerFacts,
  direction: Direction & { readonly fencedBy?: string },
): Step {
  const { name: consumer, stop } = desired;
  const { port } = loginArgs(desired);
  const blocked = reloadsZooKeeper(version) ? sideNames(direction).left : undefined;
  return ensureServerIsDown.step({
    id: downId(name),
    host: name,
    args: { consumer, since: direction.fencedBy, stop, port, blocked, ...sidesArgs(direction) },
    says: `make sure that ClickHouse is ${blocked ? "still fenced" : "stopped"}`,
    holdsUntil: reconnectId(name),
  });
}

export function downId(server: string): string {
  return `clickhouse ${server} is down`;
}

export const ensureServerIsDown = defineStep<Args, Result>({
  kind: "ck.down",
  async observe(work) {
    const observation = await isFenced(work);
    return observation.done ? { ...observation, result: await resultOf(work) } : observation;
  },
  async apply(work) {
    const { host, args, world } = work;
    const { done: isOnJoined, found } = await connected(host, args);
    if (!isOnJoined) await recordUnexpectedStart(world, serverOf(work), found);
    await host.command(args.stop, [], { timeoutMs: SERVICE_TIMEOUT_MS });
    return resultOf(work);
  },
});

async function isFenced({ host, world: { migration }, args }: Work<Args>): Promise<Observation> {
  const { consumer, blocked: side, port } = args;
  const stopped = await isStopped({ host, port });
  if (stopped.done || side === undefined) return stopped;
  if (await isBlocked({ host, migration, consumer, side })) return { done: true, found: "blocked" };
  // An earlier try has repointed it, and removed its rules.
  const { done, found } = await connected(host, args);
  return { done, found };
}

async function resultOf(work: Work<Args>): Promise<Result> {
  const starts = await readUnexpectedStarts(work.world, serverOf(work));
  return starts ? { ranOn: starts.on.join(", then ") } : {};
}

function serverOf({ step, args: { consumer, since } }: Work<Args>): StoppedConsumerServer {
  return { host: step.host, consumer, since };
}
