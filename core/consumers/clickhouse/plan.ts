/**
 * Plans how a ClickHouse replica set is repointed to another ZooKeeper ensemble, and what it does before and after the
 * data moves.
 *
 * Order: edit every file → reload or restart every server → verify → resume the writers. The ensemble that is left stays
 * fenced all the time. So the replica set is never split. A replica on another ensemble would accept inserts that the
 * other replicas never see.
 *
 * Since 20.10 a server loads a changed file within 2 s, so the edit is the point of no return. It comes only after the
 * joined ensemble is open: a server that finds it closed stays with the old addresses.
 *
 * Pure: facts come from `observe.ts`, steps are run by `engine/execute.ts`.
 */
import { namesOf } from "../../arguments/hosts";
import { isShared } from "../../engine/route";
import { stagesOf, type Stage, type Step } from "../../engine/step";
import { mayJoin, type ConsumerMove } from "../driver";
import type { ClickHouseArgs } from "./args";
import { isWell, type ClickHouseFacts, type ReplicaServerFacts } from "./observe";
import { blockServerStep } from "./steps/block-server";
import { checkNoneWasStartedStep } from "./steps/check-none-was-started";
import { editConfigStep } from "./steps/edit-config";
import { ensureServerIsDownStep } from "./steps/ensure-server-is-down";
import { verifyHealthyStep } from "./steps/verify-healthy";
import { reconnectStep } from "./steps/reconnect";
import { stopServerStep } from "./steps/stop-server";
import { tryCanarySteps } from "./steps/try-canary";
import { tryEditStep, type When } from "./steps/try-edit";
import { tryReloadStep } from "./steps/try-reload";
import { reloadsZooKeeper } from "./version";

export type Move = ConsumerMove<ClickHouseArgs, ClickHouseFacts>;

/** In an offline plan, nothing is known of their tables. */
export function serversIn({ consumer, facts, earlierFacts }: Move): readonly ReplicaServerFacts[] {
  const earlier = earlierFacts?.servers.map((server) => ({ ...server, replicas: undefined }));
  return facts?.servers ?? earlier ?? namesOf(consumer.hosts).map((name) => ({ name }));
}

/** Tries what the repointing will do, before anything is copied. If this fails, nobody has been fenced yet. */
export function planPreflight(move: Move): Stage[] {
  const servers = serversIn(move);
  return [
    ...tryFiles(move, servers, "first"),
    ...stagesOf("prepare", tryCanarySteps(move, servers, `canary ${move.consumer.name} before`)),
  ];
}

function tryFiles(move: Move, servers: readonly ReplicaServerFacts[], when: When): Stage[] {
  const reloading = servers.filter(
    ({ version }) => reloadsZooKeeper(version) && move.consumer.fence !== "stopped",
  );
  return stagesOf(
    "prepare",
    servers.map((server) => tryEditStep(move, server, when)),
    reloading.map((server) => tryReloadStep(move, server, when)),
  );
}

/**
 * Stops what must not run while the data moves. The servers are also kept from the old ensemble if that goes on serving
 * others. And from the new one, if they may join it as soon as it starts: nobody may write there before it is verified.
 */
export function planFence(move: Move): Stage[] {
  const { consumer, from, to, route, past } = move;
  const servers = serversIn(move);
  const closed = [...(isShared(route) ? [from.side] : []), ...(mayJoin(move) ? [to.side] : [])];
  const fence = (server: ReplicaServerFacts): Step[] => {
    const { blockable } = server;
    if (consumer.fence === "readOnly" && blockable && "uid" in blockable)
      return closed.map((side) => blockServerStep(move, server, { side, ...blockable }));
    return consumer.fence === "stopped" || closed.length > 0 ? [stopServerStep(move, server.name)] : [];
  };
  // The files are tried again, in both directions: the copy may have taken hours. A server that does not work is left
  // out, so that it cannot stop a rollback.
  const working = servers.filter((one) => isWell(one) && one.configuration?.loaded);
  return [
    ...(past?.fencedBy === undefined ? tryFiles(move, working, "again") : []),
    ...stagesOf("fence", servers.flatMap(fence)),
  ];
}

/**
 * Makes every server work only with `to`, and verifies it.
 *
 * If the ensemble that is left goes on serving, a host's boot may start its server there again. That server writes what
 * the copy does not have. We stop the server and the repointing, since only rolling back keeps what it wrote.
 */
export function planRepoint(move: Move): Stage[] {
  const { consumer, route, past } = move;
  const servers = serversIn(move);
  const canary = tryCanarySteps(move, servers, `canary ${consumer.name}`);
  const edits = servers.map((server) => editConfigStep(move, server));
  const reconnects = servers.map((server) => reconnectStep(move, server));
  const verifications = servers.map((server) => verifyHealthyStep(move, server));
  return stagesOf(
    "repoint",
    route.fromKeepsServing
      ? servers.map((server) => ensureServerIsDownStep(move, server, past?.fencedBy))
      : [],
    route.fromKeepsServing ? [checkNoneWasStartedStep(move)] : [],
    edits,
    reconnects,
    verifications,
    canary,
  );
}
