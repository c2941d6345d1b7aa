/**
 * Discovers ports, directories, supervisors and settings on the hosts, so that the user need not declare them.
 * `complete.ts` merges the result into the arguments.
 */
import { listHostNames } from "../../arguments/hosts";
import { ask, askEach, assumeIfUnknown, listEvidence, RETHROW_FAILED } from "../../engine/ask";
import { omitUndefined } from "../../engine/json";
import type { Host, HostsByName } from "../../host/contract";
import type { WrittenExisting, WrittenExistingTarget } from "../config/args";
import { parseMembers } from "../config/members";
import type { Supervisor } from "../config/supervisor-schema";
import { completeExistingSource } from "../discovery/complete";
import {
  discoveredExistingSchema,
  PEER_NAME_PATTERN,
  type DiscoveredExisting,
  type DiscoveredTarget,
  type Unsupervised,
} from "../discovery/discovered-values";
import { toEnsemble } from "../server/build-ensemble";
import type { Ensemble } from "../server/ensemble";
import { findServer, hasWrittenCommands, type DiscoveryHints, type RunningServer } from "./find-server";
import { observeProfile } from "./target-profile";

export { findServer, type DiscoveryHints, type RunningServer };

/**
 * Discovers the settings of an existing ensemble, skipping unreachable hosts.
 * @param earlier a previous result, used only for facts that stopped servers cannot provide
 */
export async function discoverExistingEnsemble(
  hosts: readonly Host[],
  hints: DiscoveryHints,
  earlier: DiscoveredExisting = {},
): Promise<DiscoveredExisting> {
  const answers = await askEach(hosts, (host) => findServer(host, hints), RETHROW_FAILED);
  const running = listEvidence(answers).filter((server) => server !== undefined);
  const [first] = running;
  if (!first) return earlier;

  const { dataDir, dataLogDir } = first.config.directories;
  const peerNames = listPeerNames(running);
  const unsupervised: Record<string, Unsupervised> = {};
  for (const server of running) if (server.unsupervised) unsupervised[server.name] = server.unsupervised;
  return omitUndefined({
    clientPort: first.clientPort,
    tls: first.tls,
    dataDir,
    dataLogDir: dataLogDir === dataDir ? undefined : dataLogDir,
    inContainers: running.some(({ config }) => config.container) ? true : undefined,
    peerNames: peerNames.length > 0 ? peerNames : undefined,
    supervisors: collectSupervisors(hosts, running, earlier),
    unsupervised,
  });
}

/**
 * Discovers an existing target, together with the release and the settings that its servers run with (its profile).
 * @param earlier a previous result, which is returned if no server serves
 */
export async function discoverExistingTarget(
  hosts: HostsByName,
  written: WrittenExistingTarget,
  earlier: DiscoveredTarget = {},
): Promise<DiscoveredTarget> {
  const members = listHostNames(written.hosts).map((name) => hosts.host(name));
  const discovered = await discoverExistingEnsemble(
    members,
    written,
    discoveredExistingSchema.parse(earlier),
  );
  const wasAnyServerFound = discovered.dataDir !== undefined;
  if (!wasAnyServerFound) return earlier;
  const profile = await observeProfile(buildReadOnlyEnsemble(written, discovered).withHosts(hosts));
  return profile ? { ...discovered, ...profile } : earlier;
}

/**
 * Completes an earlier result for the hosts whose commands it does not provide. A stopped server is assumed to have the
 * supervisor that all the others share.
 *
 * @returns undefined, without contacting a host, if nothing is missing
 */
export async function discoverMissingSupervisors(
  hosts: readonly Host[],
  hints: DiscoveryHints,
  { clientPort, dataDir, supervisors: earlierSupervisors = {} }: DiscoveredExisting,
): Promise<Pick<DiscoveredExisting, "supervisors" | "unsupervised"> | undefined> {
  const hostsWithoutCommands = hosts.filter(
    ({ name }) => !Object.hasOwn(earlierSupervisors, name) && !hasWrittenCommands(hints, name),
  );
  if (hostsWithoutCommands.length === 0) return undefined;
  const shared = findSharedSupervisor(Object.values(earlierSupervisors));
  const supervisors = { ...earlierSupervisors };
  const unsupervised: Record<string, Unsupervised> = {};
  for (const host of hostsWithoutCommands) {
    const answer = await ask(findServer(host, { ...hints, clientPort, dataDir }), RETHROW_FAILED);
    const server = assumeIfUnknown(answer, undefined);
    const supervisor = server ? server.supervisor : shared;
    if (supervisor) supervisors[host.name] = supervisor;
    if (server?.unsupervised) unsupervised[host.name] = server.unsupervised;
  }
  return { supervisors, unsupervised };
}

/** Builds an ensemble that is only observed, and therefore needs no start or stop command. */
export function buildReadOnlyEnsemble(
  place: Pick<WrittenExisting, "hosts" | "clientPort">,
  discovered: DiscoveredExisting,
): Ensemble {
  // The arguments must have commands, so they get the shell command that always fails.
  const commands = { start: "false", stop: "false" };
  return toEnsemble("source", completeExistingSource({ ...place, ...commands }, discovered));
}

/** Lists the names and addresses in the servers' `server.N` lines. */
function listPeerNames(servers: readonly RunningServer[]): string[] {
  const members = servers.flatMap(({ config }) => parseMembers(config.entries));
  return [...new Set(members.flatMap(({ hosts }) => hosts))].filter((name) => PEER_NAME_PATTERN.test(name));
}

/**
 * A stopped member shows no supervisor. Unless it was seen running earlier, it is assumed to have the one that all running
 * members share. `check-commands.ts` verifies the assumption.
 */
function collectSupervisors(
  hosts: readonly Host[],
  running: readonly RunningServer[],
  earlier: DiscoveredExisting,
): Record<string, Supervisor> {
  const shared = findSharedSupervisor(running.map(({ supervisor }) => supervisor));
  const supervisors: Record<string, Supervisor> = {};
  for (const { name } of hosts) {
    const server = running.find((candidate) => candidate.name === name);
    const supervisor = server ? server.supervisor : (earlier.supervisors?.[name] ?? shared);
    if (supervisor) supervisors[name] = supervisor;
  }
  return supervisors;
}

/** @returns undefined unless all of them are equal */
function findSharedSupervisor(supervisors: readonly (Supervisor | undefined)[]): Supervisor | undefined {
  const distinct = new Set(supervisors.map((supervisor) => JSON.stringify(supervisor)));
  return distinct.size === 1 ? supervisors[0] : undefined;
}
