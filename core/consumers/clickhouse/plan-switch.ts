/**
 * Plans the part of a repointing in which each ClickHouse server gets its files edited, and then reconnects to the
 * destination by a reload or a restart. There are four orders:
 *
 * - Without forwarding, all servers switch at once, because they have no ZooKeeper until then.
 * - With forwarding, the servers already work through the old addresses, so they switch in *waves*: one replica of
 *   every shard at a time, once the shard's other replicas are writable. Each server thus loses a second session, which
 *   fails more quorum inserts, but its clients never wait for this process.
 * - With forwarding and `writers.pause`, the paused writers would have to wait for every wave. So all servers reload at
 *   once, or restart in only two groups.
 * - A repair switches only the servers whose files are out of date, also in waves.
 *
 * Each function returns one list of concurrent steps for each stage. Pure.
 */
import type { Step } from "../../engine/step";
import { hasPausedWriters, isReloaded, isRepair, isRolling, type Move } from "./method";
import type { ReplicaServerFacts } from "./observe";
import { awaitWritableStep } from "./steps/await-writable";
import { editConfigStep } from "./steps/edit-config";
import { observeResumedStep } from "./steps/observe-resumed";
import { reconnectStep } from "./steps/reconnect";
import { verifyWritableStep } from "./steps/verify-healthy";
import { canReloadZooKeeperConfig } from "./version";
import { groupIntoWaves, type WaveMember } from "./waves";

export function planSwitch(move: Move, servers: readonly ReplicaServerFacts[]): Step[][] {
  if (!isRolling(move)) return planSwitchAtOnce(move, servers);
  if (isRepair(move)) return listWaves(move, servers).flatMap((wave) => planRepairWave(move, wave));
  if (hasPausedWriters(move)) return planSwitchWithPausedWriters(move, servers);
  return listWaves(move, servers).flatMap((wave) => planWave(move, wave));
}

function planSwitchAtOnce(move: Move, servers: readonly ReplicaServerFacts[]): Step[][] {
  return [
    servers.map((server) => editConfigStep(move, server, { mayReload: isReloaded(move, server) })),
    servers.map((server) => reconnectStep(move, server, { mayReload: isReloaded(move, server) })),
  ];
}

/**
 * A reload does not disturb SELECTs, but a restart does. Servers that need one therefore go in two groups, however many they
 * are: first one replica of every shard, and then the rest.
 */
function planSwitchWithPausedWriters(move: Move, servers: readonly ReplicaServerFacts[]): Step[][] {
  // The cutover has given each server a new session, after which it activates its tables one by one. A reload would
  // disturb that, so each server first waits for its own tables, though not for its peers.
  const noPeers: readonly string[] = [];
  const activations = servers.map((server) => awaitWritableStep(move, server, noPeers));
  if (servers.every((server) => isReloaded(move, server)))
    return [activations, ...planSwitchAtOnce(move, servers)];

  const firstGroup = chooseFirstRestarts(servers);
  const secondGroup = servers.filter((server) => !firstGroup.includes(server));
  return [
    activations,
    ...planSwitchAtOnce(move, firstGroup),
    firstGroup.map((server) => verifyWritableStep(move, server)),
    ...planSwitchAtOnce(move, secondGroup),
  ];
}

/** Chooses the servers that are down anyway, and one running replica of every shard. */
function chooseFirstRestarts(servers: readonly ReplicaServerFacts[]): ReplicaServerFacts[] {
  const running = servers.filter((server) => !isDown(server));
  // Leave servers with unknown tables out of the first group. Such a server may share a shard with any other, so it
  // would be alone in that group, and all replicas of the other shards would restart together in the second.
  const withKnownTables = running.filter(({ tablePaths }) => tablePaths !== undefined);
  const [firstWave = []] = groupIntoWaves(withKnownTables.length > 0 ? withKnownTables : running, running);
  return [...servers.filter(isDown), ...firstWave.map(({ server }) => server)];
}

/** A server counts as down if it could not be asked for the configuration that it has loaded. */
function isDown({ configuration }: ReplicaServerFacts): boolean {
  return configuration?.unread !== undefined;
}

/** A server that is down goes first, so that working servers do not wait for it. */
function listWaves({ staleHosts }: Move, servers: readonly ReplicaServerFacts[]): WaveMember[][] {
  const due = servers.filter(({ name }) => staleHosts?.includes(name) ?? true);
  return groupIntoWaves([...due.filter(isDown), ...due.filter((server) => !isDown(server))], servers);
}

/** Does not wait for the other replicas, because their own stale files may be what makes them unhealthy. */
function planRepairWave(move: Move, wave: readonly WaveMember[]): Step[][] {
  return [
    wave.map(({ server }) => editConfigStep(move, server)),
    wave.map(({ server }) => reconnectStep(move, server)),
    wave.map(({ server }) => verifyWritableStep(move, server)),
  ];
}

const RELOAD_RESUME_TIMEOUT_MS = 30_000;

function planWave(move: Move, wave: readonly WaveMember[]): Step[][] {
  const servers = wave.map(({ server }) => server);
  const reloaded = servers.filter(({ version }) => canReloadZooKeeperConfig(version));
  return [
    wave.map(({ server, peers }) => awaitWritableStep(move, server, peers)),
    servers.map((server) => editConfigStep(move, server)),
    // The edit includes a reload, after which the tables are briefly read-only. Measure that pause now, because it may
    // be over long before the next step has verified the reconnection.
    reloaded.map((server) => observeResumedStep(move, server, RELOAD_RESUME_TIMEOUT_MS)),
    wave.map(({ server, peers }) => reconnectStep(move, server, { peers })),
    servers.map((server) => verifyWritableStep(move, server)),
  ];
}
