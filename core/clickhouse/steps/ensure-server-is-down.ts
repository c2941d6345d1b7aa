/**
 * Stops a fenced server again if it was started since, for example by its host's boot. While the ensemble that is left
 * goes on serving, such a server writes there what the copy does not have. {@link checkNoneWasStarted} then stops the
 * repointing.
 */
import type { Direction } from "../../consumer";
import type { Step } from "../../engine/step";
import {
  readUnexpectedStarts,
  recordUnexpectedStart,
  type StoppedConsumerServer,
} from "../../journal/unexpected-starts";
import { defineStep, type Work } from "../../step-kind";
import { connected, sidesArgs, type SidesArgs } from "../connected";
import type { ClickHouseDesired } from "../desired";
import type { ReplicaServerFacts } from "../observe";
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
}

interface Result {
  /** What it was connected to, if it has run since it was fenced. */
  readonly ranOn?: string;
}

export function ensureServerIsDownStep(
  { name: consumer, stop, query: { port } }: ClickHouseDesired,
  { name }: ReplicaServerFacts,
  direction: Direction & { readonly fencedBy?: string },
): Step {
  return ensureServerIsDown.step({
    id: downId(name),
    host: name,
    args: { consumer, since: direction.fencedBy, stop, port, ...sidesArgs(direction) },
    says: "make sure that ClickHouse is stopped",
    holdsUntil: reconnectId(name),
  });
}

export function downId(server: string): string {
  return `clickhouse ${server} is down`;
}

export const ensureServerIsDown = defineStep<Args, Result>({
  kind: "ck.down",
  async look(work) {
    const finding = await isStopped({ host: work.host, port: work.args.port });
    return finding.done ? { ...finding, result: await resultOf(work) } : finding;
  },
  async apply(work) {
    const { host, args, world } = work;
    const { done: isOnJoined, found } = await connected(host, args);
    if (!isOnJoined) await recordUnexpectedStart(world, serverOf(work), found);
    await host.command(args.stop, [], { timeoutMs: SERVICE_TIMEOUT_MS });
    return resultOf(work);
  },
});

async function resultOf(work: Work<Args>): Promise<Result> {
  const starts = await readUnexpectedStarts(work.world, serverOf(work));
  return starts ? { ranOn: starts.on.join(", then ") } : {};
}

function serverOf({ step, args: { consumer, since } }: Work<Args>): StoppedConsumerServer {
  return { host: step.host, consumer, since };
}
