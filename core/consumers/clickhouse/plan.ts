/**
 * Plans how a ClickHouse replica set is repointed to another ZooKeeper ensemble, and what it does before and after the
 * data moves.
 *
 * Order: edit every file → reload or restart every server → prove → resume the writers. The ensemble that is left stays
 * fenced all the time. So the replica set is never split. A replica on another ensemble would accept inserts that the
 * other replicas never see.
 *
 * Since 20.10 a server loads a changed file within 2 s, so the edit is the point of no return. It comes only after the
 * joined ensemble is open: a server that finds it closed stays with the old addresses.
 *
 * Older servers that have gone over by themselves already work with the joined ensemble, so their writers resume as soon as
 * the files are written. The servers are then restarted one by one, while the others take the inserts.
 *
 * Pure: facts come from `observe.ts`, steps are run by `engine/execute.ts`.
 */
import { commandSteps } from "../steps/command";
import type { Direction, FenceDirection, RepointDirection } from "../driver";
import { stagesOf, type Stage, type Step } from "../../engine/step";
import type { Redirection } from "../../zookeeper/live/redirect";
import { writersGoneStep } from "../../zookeeper/snapshot/writers-gone";
import { sideNames } from "./block";
import type { ClickHouseArgs } from "./args";
import { isWell, type ClickHouseFacts, type ReplicaServerFacts } from "./observe";
import { blockServerStep } from "./steps/block-server";
import { checkNoneWasStartedStep } from "./steps/check-none-was-started";
import { editConfigStep } from "./steps/edit-config";
import { ensureServerIsDownStep } from "./steps/ensure-server-is-down";
import { awaitRedirectStep } from "./steps/await-redirect";
import { verifyHealthyStep } from "./steps/verify-healthy";
import { reconnectStep } from "./steps/reconnect";
import { stopServerStep } from "./steps/stop-server";
import { tryCanarySteps } from "./steps/try-canary";
import { tryEditStep, type Trial } from "./steps/try-edit";
import { tryReloadStep } from "./steps/try-reload";
import { reloadsZooKeeper } from "./version";
import { ensembleFrom } from "../../zookeeper/ensemble-of";

/** Tries what the repointing will do, before anything is copied. If this fails, nobody has been fenced yet. */
export function preflightClickHouse(
  desired: ClickHouseArgs,
  { servers }: ClickHouseFacts,
  direction: Direction,
): Stage[] {
  return [
    ...tryFiles(desired, servers, { ...direction, when: "first" }),
    ...stagesOf("prepare", tryCanarySteps(desired, servers, `canary ${desired.name} before`)),
  ];
}

/**
 * Tries the files right before the fence, in both directions: the copy may have taken hours. A server that does not work
 * is left out, so that it cannot stop a rollback.
 */
export function repeatPreflight(
  desired: ClickHouseArgs,
  { servers }: ClickHouseFacts,
  direction: Direction,
): Stage[] {
  return tryFiles(
    desired,
    servers.filter((one) => isWell(one) && one.configuration?.loaded),
    { ...direction, when: "again" },
  );
}

function tryFiles(desired: ClickHouseArgs, servers: readonly ReplicaServerFacts[], trial: Trial): Stage[] {
  const reloading = servers.filter(({ version }) => reloadsZooKeeper(version) && desired.fence !== "stopped");
  return stagesOf(
    "prepare",
    servers.map((server) => tryEditStep(desired, server, trial)),
    reloading.map((server) => tryReloadStep(desired, server, trial)),
  );
}

export interface Fencing extends Pick<FenceDirection, keyof Direction | "stopServers"> {
  /** Whether one of its servers may have loaded the addresses of the side that it will join. */
  readonly mayJoin: boolean;
}

/**
 * Stops what must not run while the data moves. The servers are also kept from the old ensemble if that goes on serving
 * others. And from the new one, if they may join it as soon as it starts: nobody may write there before it is proved.
 */
export function fenceClickHouse(
  desired: ClickHouseArgs,
  { servers }: ClickHouseFacts,
  fencing: Fencing,
): Stage[] {
  const { from, to, stopServers, mayJoin } = fencing;
  const { pause, resume, addresses } = desired.writers;
  const pauses = commandSteps(`pause writers of ${desired.name}`, pause, { undo: [...resume].reverse() });
  const { left, joined } = sideNames(fencing);
  const closed = [
    ...(stopServers ? [{ side: left, ensemble: from }] : []),
    ...(mayJoin ? [{ side: joined, ensemble: to }] : []),
  ];
  const fence = (server: ReplicaServerFacts): Step[] => {
    const { blockable } = server;
    if (desired.fence === "readOnly" && blockable && "uid" in blockable)
      return closed.map((one) => blockServerStep(desired, server, { ...one, ...blockable }));
    return desired.fence === "stopped" || closed.length > 0 ? [stopServerStep(desired, server)] : [];
  };
  return stagesOf(
    "fence",
    ...pauses.map((step) => [step]),
    addresses.length > 0 ? [writersGoneStep(desired, ensembleFrom(from))] : [],
    servers.flatMap(fence),
  );
}

/** False if the servers are stopped anyway, or need no restart: newer versions reload their files while they run. */
export function canRedirect({ fence }: Pick<ClickHouseArgs, "fence">, { servers }: ClickHouseFacts): boolean {
  return fence === "readOnly" && !servers.some(({ version }) => reloadsZooKeeper(version));
}

export function redirectClickHouse(desired: ClickHouseArgs, { servers }: ClickHouseFacts): Redirection {
  return {
    hosts: servers.map(({ name }) => name),
    settle: servers.map((server) => awaitRedirectStep(desired, server)),
  };
}

/**
 * Makes every server work only with `to`, proves it, and resumes the writers.
 *
 * If the ensemble that is left goes on serving, a host's boot may start its server there again. That server writes what
 * the copy does not have. We stop the server and the repointing, since only rolling back keeps what it wrote.
 */
export function repointClickHouse(
  desired: ClickHouseArgs,
  { servers }: ClickHouseFacts,
  direction: RepointDirection & { readonly fencedBy?: string },
): Stage[] {
  const { leftServes } = direction;
  const resumes = commandSteps(`resume writers of ${desired.name}`, [...desired.writers.resume].reverse());
  const release = stagesOf("release", ...resumes.map((step) => [step]));
  const canary = tryCanarySteps(desired, servers, `canary ${desired.name}`);
  const edits = servers.map((server) => editConfigStep(desired, server, direction));
  const reconnects = servers.map((server) => reconnectStep(desired, server, direction));
  const verifications = servers.map((server) => verifyHealthyStep(desired, server));
  if (direction.mayBeRedirected && canRedirect(desired, { servers }) && servers.every(isWell)) {
    const isWellThere = servers.map((server) =>
      verifyHealthyStep(desired, server, `went over ${server.name}`),
    );
    const oneByOne = reconnects.flatMap((step, at) => [[step], verifications.slice(at, at + 1)]);
    return [
      // Writers may read the same files, so they resume after the edits.
      ...stagesOf("repoint", [...canary, ...edits]),
      ...stagesOf("release", isWellThere),
      ...release,
      ...stagesOf("repoint", ...oneByOne),
    ];
  }
  return [
    ...stagesOf(
      "repoint",
      leftServes ? servers.map((server) => ensureServerIsDownStep(desired, server, direction)) : [],
      leftServes ? [checkNoneWasStartedStep(desired, servers)] : [],
      edits,
      reconnects,
      verifications,
      canary,
    ),
    ...release,
  ];
}
