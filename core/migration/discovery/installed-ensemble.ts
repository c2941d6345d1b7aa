/**
 * Discovers the values of a managed ensemble that is already installed, for `discover-ensemble.ts`. The installation
 * has saved most of them on the hosts. If those files are lost, the values are derived from what is installed.
 */
import { listHostNames } from "../../arguments/hosts";
import type { Answers } from "../../engine/ask";
import type { Host } from "../../host/contract";
import { readDiscovered } from "../../journal/discovered";
import {
  formatEnsembleConnectString,
  getEnsembleId,
  getHostAddress,
  getVersion,
  type WrittenEnsemble,
} from "../../zookeeper/config/args";
import {
  discoveredEnsembleSchema,
  type DiscoveredEnsemble,
} from "../../zookeeper/discovery/discovered-values";
import { findServerId, type HostInstallation } from "../../zookeeper/steps/install/installation";

interface InstalledHost extends HostInstallation {
  readonly host: Host;
}

/** Lists the hosts on which the ensemble is installed. Leaves out the hosts that have not answered. */
export function listInstalledHosts(
  answers: Answers<Host, HostInstallation>,
  written: WrittenEnsemble,
): InstalledHost[] {
  const installedHosts: InstalledHost[] = [];
  for (const [host, answer] of answers) {
    if (answer.state === "known" && isInstalled(answer.value, written))
      installedHosts.push({ ...answer.value, host });
  }
  return installedHosts;
}

/**
 * Any release counts if this package has installed it. A release from elsewhere counts only if it is the requested
 * version.
 */
function isInstalled({ versions, isManaged }: HostInstallation, written: WrittenEnsemble): boolean {
  if (versions.length === 0) return false;
  return isManaged || versions.includes(getVersion(written));
}

/**
 * Returns the saved values, derives those that are missing, and adds the members' current server ids, which are never
 * saved.
 * @param savedOnMostHosts the result of reading the saved values from all the declared hosts
 */
export async function loadOrDeriveInstalledValues(
  written: WrittenEnsemble,
  installedHosts: readonly InstalledHost[],
  savedOnMostHosts: DiscoveredEnsemble | undefined,
): Promise<DiscoveredEnsemble> {
  // When an ensemble grows, the hosts that are about to be added have no saved values, and may be the majority. The
  // first read then finds nothing, so it is repeated on only the installed hosts.
  const hosts = installedHosts.map(({ host }) => host);
  const saved =
    savedOnMostHosts ?? (await readDiscovered([hosts], getEnsembleId(written), discoveredEnsembleSchema));
  return {
    ...deriveValues(written, installedHosts),
    ...saved,
    installedIds: findInstalledIds(written, installedHosts),
  };
}

/** `origin` describes the first installation. Without a record of that, the current version and members have to do. */
function deriveValues(
  written: WrittenEnsemble,
  installedHosts: readonly InstalledHost[],
): DiscoveredEnsemble {
  // Every installed host has at least one version.
  const version = installedHosts[0]?.versions[0] as string;
  return {
    service: installedHosts.some(({ hasUnit }) => hasUnit) ? "systemd" : "zkServer",
    origin: { version, connectString: formatEnsembleConnectString(written) },
  };
}

/** Returns the server id of each host that the installed members list as a voter, by its name. */
function findInstalledIds(
  { hosts }: WrittenEnsemble,
  installed: readonly HostInstallation[],
): Record<string, number> {
  const voterLists = installed.map(({ voters }) => voters);
  const ids = new Map<string, number>();
  for (const name of listHostNames(hosts)) {
    const serverId = findServerId(voterLists, getHostAddress(hosts, name));
    if (serverId !== undefined) ids.set(name, serverId);
  }
  return Object.fromEntries(ids);
}
