/**
 * The relay of this process. It runs in parallel with the steps of a plan, from the step that begins to follow to the
 * step that switches over. It ends with them, or when the connections to their hosts end. A later process starts
 * another relay, which continues.
 */
import { gte } from "semver";
import { Refusal, MigrationError } from "../../engine/errors";
import type { World } from "../../transports/contract";
import { readMyid } from "../disable";
import { observeEnsemble } from "../observe";
import type { Side } from "../side";
import { doorOf } from "../snapshot/served-tree";
import type { LiveEnsemble, LiveServer } from "./ensemble";
import { Relay } from "./relay";

/** What a step needs to know about an ensemble, to join whichever of its servers leads. */
export type Joinable = Pick<Side, "servers" | "clientPort" | "dataDir" | "dataLogDir">;

export interface Relaying {
  readonly origin: Joinable;
  readonly destination: Joinable;
  /** The version that the destination runs. */
  readonly version: string;
  /** The server of the origin that leads, and is stopped last. */
  readonly from: string;
}

const relays = new WeakMap<AbortSignal, Relay>();

/** The relay that already runs, if it has not failed. */
export function runningRelay({ ending }: Pick<World, "ending">): Relay | undefined {
  return relays.get(ending);
}

/**
 * @param seed the origin's last transaction in the snapshot that the destination began with
 * @throws Refusal if one of them cannot be joined, or if they are no longer the same
 */
export async function startRelay(
  world: World,
  { origin, destination, version }: Relaying,
  seed: bigint,
): Promise<Relay> {
  const [from, to] = await Promise.all([joinable(world, origin), joinable(world, destination)]);
  const relay = await Relay.start({ from, to, seed, knowsContainers: gte(version, "3.5.0-alpha") });
  relays.set(world.ending, relay);
  relay.ended().catch(() => relays.get(world.ending) === relay && relays.delete(world.ending));
  world.ending.addEventListener("abort", () => void relay.stop(), { once: true });
  return relay;
}

/** @throws MigrationError if the ensemble that is followed has no such server */
export function leaderFollowed(relay: Relay, { from }: Relaying): LiveServer {
  const leader = relay.servers.find(({ host }) => host.name === from);
  if (!leader) throw new MigrationError(`${from}: found no such server in the ensemble that was followed`);
  return leader;
}

export async function endRelay(world: World): Promise<void> {
  await runningRelay(world)?.stop();
  relays.delete(world.ending);
}

/**
 * Each server's own configuration says where to join it when it leads. For a stopped server, we read another server's
 * configuration.
 */
async function joinable(world: World, ensemble: Joinable): Promise<LiveEnsemble> {
  const { servers } = await observeEnsemble(world, ensemble);
  const { clientPort, dataDir, dataLogDir } = ensemble;
  const config = servers.find(({ seen }) => (seen?.config.size ?? 0) > 0)?.seen?.config;
  return {
    servers: await Promise.all(
      servers.map(async ({ server, seen }) => {
        const host = world.host(server.name);
        // If the ensemble is down, only its log is read.
        if (!config && seen?.unknownConfig === undefined)
          return { host, clientPort, quorum: { address: server.address, port: 0 }, dataLogDir };
        const id = await readMyid(host, dataDir);
        const own = config && seen?.config.size === 0 ? { ...seen, config } : seen;
        const quorum = doorOf({ server, seen: own }, id);
        if (!quorum) throw closed(server.name);
        return { host, clientPort, quorum, dataLogDir };
      }),
    ),
  };
}

function closed(server: string): Refusal {
  return new Refusal([
    {
      where: server,
      found: "a standalone server, or one that nobody can join without a login",
      expected: "an ensemble whose leader takes observers",
      fix: "Use strategy snapshot.",
    },
  ]);
}
