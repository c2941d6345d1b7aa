/**
 * Plans the part of a repointing in which each ClickHouse server switches to the destination, in the order that
 * `chooseSwitchOrder` in `switch-order.ts` has chosen. A *wave* is one replica of every shard, and a server's *peers* are the other
 * replicas of its shard. Each function returns one list of concurrent steps for each stage. Pure.
 *
 * | step                 | what it does on one server                                                                  |
 * | -------------------- | ------------------------------------------------------------------------------------------- |
 * | `awaitWritableStep`  | before the switch, waits until the tables of the server and of the given peers are writable |
 * | `editConfigStep`     | writes the destination into its files and, with `mayReload`, tries a reload right away      |
 * | `observeResumedStep` | only measures for how long its tables are read-only after that reload                       |
 * | `reconnectStep`      | reloads again until it is connected to the destination or, without `mayReload`, restarts it |
 * | `verifyWritableStep` | after the switch, fails unless its tables become writable                                   |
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
    servers.map((server) => editConfigStep(move, server, chooseReload(move, server))),
    servers.map((server) => reconnectStep(move, server, chooseReload(move, server))),
  ];
}

function chooseReload(move: Move, server: ServerFacts): { readonly mayReload: boolean } {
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

/** The second group answers SELECTs while the first restarts, and the other way round. */
function planTwoGroups(move: Move, servers: Servers): Step[][] {
  const firstGroup = [...servers.filter(isDown), ...chooseOneRunningReplicaPerShard(servers)];
  const secondGroup = servers.filter((server) => !firstGroup.includes(server));
  return [
    ...planSwitchTogether(move, firstGroup),
    firstGroup.map((server) => verifyWritableStep(move, server)),
    ...planSwitchTogether(move, secondGroup),
  ];
}

function chooseOneRunningReplicaPerShard(servers: Servers): Servers {
  const running = servers.filter((server) => !isDown(server));
  // A server whose tables are unknown may share a shard with any other, so it gets a wave to itself. That wave would be a poor
  // first group, because it covers at most one shard. Such servers are therefore candidates only if there are no others.
  const withKnownTables = running.filter(({ tablePaths }) => tablePaths !== undefined);
  const candidates = withKnownTables.length > 0 ? withKnownTables : running;
  const [firstWave = []] = groupIntoWaves({ toRepoint: candidates, cluster: running });
  return firstWave.map(({ server }) => server);
}

/** A server counts as down if it could not be asked for the configuration that it has loaded. */
function isDown({ configuration }: ServerFacts): boolean {
  return configuration !== undefined && configuration.loadedConfig.state !== "known";
}

/** A server that is down goes first, so that working servers do not wait for it. */
function listWaves(move: Move, cluster: Servers): WaveMember[][] {
  const due = cluster.filter((server) => willBeRepointed(move, server));
  const toRepoint = [...due.filter(isDown), ...due.filter((server) => !isDown(server))];
  return groupIntoWaves({ toRepoint, cluster });
}

/** The peers must serve while a server switches. A restart may come late, so `reconnectStep` checks them again before it. */
function planWave(move: Move, wave: readonly WaveMember[]): Step[][] {
  const servers = wave.map(({ server }) => server);
  const reloaded = servers.filter((server) => isRepointedByReload(move, server));
  return [
    wave.map(({ server, peers }) => awaitWritableStep(move, server, peers)),
    servers.map((server) => editConfigStep(move, server, chooseReload(move, server))),
    // The pause is measured now, because it may be over long before the next step has verified the reconnection.
    reloaded.map((server) => observeResumedStep(move, server, RELOAD_RESUME_TIMEOUT_MS)),
    wave.map(({ server, peers }) => reconnectStep(move, server, { peers, ...chooseReload(move, server) })),
    servers.map((server) => verifyWritableStep(move, server)),
  ];
}

/** Does not wait for the peers, because their own stale files may be what makes them unhealthy. */
function planRepairWave(move: Move, wave: readonly WaveMember[]): Step[][] {
  const servers = wave.map(({ server }) => server);
  return [...planSwitchTogether(move, servers), servers.map((server) => verifyWritableStep(move, server))];
}
