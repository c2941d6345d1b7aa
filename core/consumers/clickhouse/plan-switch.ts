/**
 * Plans the part of a repointing in which each ClickHouse server switches to the destination: its files are edited, and it
 * then reloads them or restarts. Each function returns one list of concurrent steps for each stage. Pure.
 *
 * A *wave* is one replica of every shard, and a server's *peers* are the other replicas of its shard. There are five orders:
 *
 * | order                     | when                                      | stages                                             |
 * | ------------------------- | ----------------------------------------- | -------------------------------------------------- |
 * | `at once, from an outage` | the servers are read-only or stopped      | switch all                                         |
 * | `reload at once`          | writers are paused, and all can reload    | await own tables, switch all                       |
 * | `restart in two groups`   | writers are paused, and some must restart | await own tables, switch one wave, switch the rest |
 * | `in waves`                | writers are running                       | for each wave: await peers, switch, verify         |
 * | `repair in waves`         | only some hosts have stale files          | for each wave of those hosts: switch, verify       |
 *
 * Only a repair leaves servers out. In every order, the caller verifies all servers afterwards.
 */
import type { Step } from "../../engine/step";
import type { Move } from "./facts";
import type { ServerFacts } from "./server-facts";
import { awaitWritableStep } from "./steps/await-writable";
import { editConfigStep } from "./steps/edit-config";
import { observeResumedStep } from "./steps/observe-resumed";
import { reconnectStep } from "./steps/reconnect";
import { verifyWritableStep } from "./steps/verify-healthy";
import { chooseSwitchOrder, willBeRepointed } from "./switch-order";
import { isRepointedByReload } from "./treatment";
import { groupIntoWaves, type WaveMember } from "./waves";

type Servers = readonly ServerFacts[];

const RELOAD_RESUME_TIMEOUT_MS = 30_000;

export function planSwitch(move: Move, servers: Servers): Step[][] {
  switch (chooseSwitchOrder(move)) {
    case "at once, from an outage":
      return planSwitchTogether(move, servers);
    case "reload at once":
      return [planOwnTablesWait(move, servers), ...planSwitchTogether(move, servers)];
    case "restart in two groups":
      return [planOwnTablesWait(move, servers), ...planTwoGroups(move, servers)];
    case "in waves":
      return listWaves(move, servers).flatMap((wave) => planWave(move, wave));
    case "repair in waves":
      return listWaves(move, servers).flatMap((wave) => planRepairWave(move, wave));
  }
}

function planSwitchTogether(move: Move, servers: Servers): Step[][] {
  return [
    servers.map((server) => editConfigStep(move, server, toReloadOption(move, server))),
    servers.map((server) => reconnectStep(move, server, toReloadOption(move, server))),
  ];
}

function toReloadOption(move: Move, server: ServerFacts): { readonly mayReload: boolean } {
  return { mayReload: isRepointedByReload(move, server) };
}

/**
 * The cutover has given each forwarded server a new session, after which it activates its tables one by one. A reload would
 * disturb that, so each server first waits for its own tables, though not for its peers.
 */
function planOwnTablesWait(move: Move, servers: Servers): Step[] {
  const noPeers: readonly string[] = [];
  return servers.map((server) => awaitWritableStep(move, server, noPeers));
}

/**
 * The second group answers SELECTs while the first restarts, and the other way round. So the first group is verified before
 * the second restarts. Servers that are down join the first group, because they answer nothing anyway.
 */
function planTwoGroups(move: Move, servers: Servers): Step[][] {
  const firstGroup = [...servers.filter(isDown), ...chooseOneRunningReplicaPerShard(servers)];
  const secondGroup = servers.filter((server) => !firstGroup.includes(server));
  return [
    ...planSwitchTogether(move, firstGroup),
    firstGroup.map((server) => verifyWritableStep(move, server)),
    ...planSwitchTogether(move, secondGroup),
  ];
}

/** A wave is exactly one replica of each shard, so this returns the first wave of the running servers. */
function chooseOneRunningReplicaPerShard(servers: Servers): Servers {
  const running = servers.filter((server) => !isDown(server));
  const [firstWave = []] = groupIntoWaves({ toRepoint: preferKnownShards(running), cluster: running });
  return firstWave.map(({ server }) => server);
}

/** A server whose tables are unknown gets a wave to itself. As the first group, it would cover only one shard. */
function preferKnownShards(servers: Servers): Servers {
  const withKnownTables = servers.filter(({ tablePaths }) => tablePaths !== undefined);
  return withKnownTables.length > 0 ? withKnownTables : servers;
}

/** A server counts as down if it has not answered the query for the configuration that it has loaded. */
function isDown({ configuration }: ServerFacts): boolean {
  // An offline plan has asked no server, and assumes that all are up.
  if (configuration === undefined) return false;
  return configuration.loadedConfig.state !== "known";
}

/** A server that is down goes first, so that working servers do not wait for it. */
function listWaves(move: Move, cluster: Servers): WaveMember[][] {
  const due = cluster.filter((server) => willBeRepointed(move, server));
  const toRepoint = [...due.filter(isDown), ...due.filter((server) => !isDown(server))];
  return groupIntoWaves({ toRepoint, cluster });
}

/** Switches the servers of one wave, while their peers serve in their place. */
function planWave(move: Move, wave: readonly WaveMember[]): Step[][] {
  const servers = wave.map(({ server }) => server);
  const reloaded = servers.filter((server) => isRepointedByReload(move, server));

  const awaitPeers = wave.map(({ server, peers }) => awaitWritableStep(move, server, peers));
  const editAndReload = servers.map((server) => editConfigStep(move, server, toReloadOption(move, server)));
  // A reload makes the tables read-only for a moment, which may be over long before the next stage ends.
  const measurePause = reloaded.map((server) => observeResumedStep(move, server, RELOAD_RESUME_TIMEOUT_MS));
  // A peer may have failed since the first stage, so this step checks the peers again before it restarts a server.
  const reconnect = wave.map(({ server, peers }) =>
    reconnectStep(move, server, { peers, ...toReloadOption(move, server) }),
  );
  const verify = servers.map((server) => verifyWritableStep(move, server));
  return [awaitPeers, editAndReload, measurePause, reconnect, verify];
}

/** Does not wait for the peers, because their own stale files may be what makes them unhealthy. */
function planRepairWave(move: Move, wave: readonly WaveMember[]): Step[][] {
  const servers = wave.map(({ server }) => server);
  return [...planSwitchTogether(move, servers), servers.map((server) => verifyWritableStep(move, server))];
}
