/**
 * The relay of this process. It runs in parallel with the steps of a plan, from the step that begins to follow to the
 * cutover. It ends with them, or when the connections to their hosts end. A later process starts
 * another relay, which continues.
 */
import { z } from "zod";
import { Refusal } from "../../../engine/errors";
import type { RuntimeContext } from "../definition/runtime";
import { nameParam, type ContextOf } from "../definition/define-step";
import { readMyid } from "../../server/disable";
import type { Ensemble, FromTo } from "../../server/ensemble";
import { observeEnsemble } from "../../observation/observe";
import { quorumAddressOf } from "../../relay/served-tree";
import { stage } from "../seed/stage";
import type { Peer } from "../../relay/peers";
import { Relay } from "../../relay/relay";
import { restartFor } from "../../server/expiry";

/** What all steps of the relay need. */
export const relayParams = z.object({
  /** The server that leads the ensemble that is followed. It is stopped last. */
  donor: nameParam,
  /** Whether the servers that follow run 3.5 or later. */
  knowsContainers: z.boolean(),
});

const relays = new WeakMap<AbortSignal, Relay>();
/** Relays that are past their cutover, and only keep sessions alive. No later step may mistake one for a running relay. */
const holders = new WeakMap<AbortSignal, Relay>();

/** The relay that already runs, if it has not failed. */
export function runningRelay({ ending }: Pick<RuntimeContext, "ending">): Relay | undefined {
  return relays.get(ending);
}

/**
 * The relay that runs, or else a new one.
 * @throws Refusal if the ensemble that follows cannot be joined, or if the two are no longer the same
 */
export async function ensureRelay(context: ContextOf<typeof relayParams, FromTo>): Promise<Relay> {
  const { runtime, params, result, from, to, say } = context;
  const running = runningRelay(runtime);
  if (running) return running;
  await endRelay(runtime);
  const { lastZxid, last } = result(stage);
  const relay = await Relay.start({
    from: from.servers,
    to: await peersOf(to),
    seed: BigInt(lastZxid),
    bookmark: last && { server: params.donor, log: last.log, bytes: last.offset },
    knowsContainers: params.knowsContainers,
    suspendExpiry: params.knowsContainers ? () => restartFor(to, "suspended", say) : undefined,
  });
  relays.set(runtime.ending, relay);
  relay.ended().catch(() => relays.get(runtime.ending) === relay && relays.delete(runtime.ending));
  runtime.ending.addEventListener("abort", () => void relay.stop(), { once: true });
  return relay;
}

export async function endRelay(runtime: RuntimeContext): Promise<void> {
  for (const registry of [relays, holders]) {
    await registry.get(runtime.ending)?.stop();
    registry.delete(runtime.ending);
  }
}

/** Ends the relay after the cutover. If sessions were kept, it keeps them alive until {@link releaseSessions}. */
export async function retireRelay(runtime: RuntimeContext, relay: Relay): Promise<void> {
  relays.delete(runtime.ending);
  holders.set(runtime.ending, relay);
  if (relay.openSessions.length === 0) await relay.stop();
}

/** @returns the sessions that survived the cutover, or undefined if this process has not run it */
export async function releaseSessions({ ending }: RuntimeContext): Promise<bigint[] | undefined> {
  const relay = holders.get(ending);
  holders.delete(ending);
  await relay?.releaseSessions();
  return relay?.openSessions;
}

/**
 * Each server's own configuration says where to join it when it leads. For a stopped server, we read another server's
 * configuration.
 */
async function peersOf(ensemble: Ensemble): Promise<Peer[]> {
  const { servers } = await observeEnsemble(ensemble);
  const config = servers.find(({ seen }) => seen?.config.state === "known")?.seen?.config;
  return Promise.all(
    servers.map(async ({ server: { name }, seen }) => {
      const server = ensemble.server(name);
      // If the ensemble is down, the relay says that it has no leader.
      if (!config && seen?.config.state !== "unknown")
        return { server, quorum: { address: server.address, port: 0 } };
      const id = await readMyid(server.host, server.folders.data);
      const own = config && seen && seen.config.state !== "known" ? { ...seen, config } : seen;
      const quorum = quorumAddressOf({ server, seen: own }, id);
      if (!quorum) throw closed(server.name);
      return { server, quorum };
    }),
  );
}

function closed(server: string): Refusal {
  return new Refusal([
    {
      code: "live-cannot-join",
      where: server,
      found: "a standalone server",
      expected: "an ensemble whose leader takes observers",
      fix: "Use strategy snapshot.",
    },
  ]);
}
