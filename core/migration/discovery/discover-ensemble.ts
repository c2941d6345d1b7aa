/**
 * Completes the arguments of a managed ensemble, which this package installs: how its servers are run, their ids, and the
 * settings that they inherit from the source. The values are discovered once, at installation, and saved on its hosts
 * (`journal/discovered.ts`).
 */
import { listHostNames } from "../../arguments/hosts";
import { askEach, listEvidence, RETHROW_FAILED, type Answers } from "../../engine/ask";
import { prefetch } from "../../engine/observation";
import type { AddressRecord } from "../../host/address-record";
import type { Connections, Host, Hosts } from "../../host/contract";
import { readDiscovered, removeDiscovered, writeDiscovered } from "../../journal/discovered";
import {
  formatEnsembleConnectString,
  getEnsembleId,
  getHostAddress,
  getVersion,
  type EnsembleArgs,
  type WrittenEnsemble,
} from "../../zookeeper/config/args";
import { selectInheritedSettings } from "../../zookeeper/config/settings";
import { completeEnsembleArgs } from "../../zookeeper/discovery/complete-managed";
import {
  discoveredEnsembleSchema,
  type DiscoveredEnsemble,
} from "../../zookeeper/discovery/discovered-values";
import { buildReadOnlyEnsemble, discoverExistingEnsemble } from "../../zookeeper/observation/discover";
import { observeEnsemble } from "../../zookeeper/observation/observe";
import { observeSettings } from "../../zookeeper/observation/observe-settings";
import {
  findServerId,
  inspectInstallation,
  type HostInstallation,
} from "../../zookeeper/steps/install/installation";
import { withRuntime } from "../session/runtime";
import { shortenConnectTimeouts } from "../session/short-timeouts";
import { getEnsembleHosts, NO_MIGRATION_ID, observeHosts } from "./ensemble-hosts";
import { readRecordCopy } from "./recorded-addresses";

/** @param written the arguments as the user has written them, with some values left out */
export async function discoverEnsemble(written: WrittenEnsemble): Promise<EnsembleArgs> {
  const addressRecord = await readRecordCopy(written);
  const options = { migration: getEnsembleId(written), hosts: [written.hosts], addressRecord };
  const discovered = await observeHosts(options, (runtime) =>
    inspectEnsemble(runtime, written, addressRecord),
  );
  return completeEnsembleArgs(written, { ...discovered, addressRecord });
}

/**
 * For the target of a finalized migration. `inheritFrom` names the old hosts, and is dropped so that they are not
 * contacted.
 */
export function discoverEnsembleWithoutSource(written: WrittenEnsemble): Promise<EnsembleArgs> {
  return discoverEnsemble({ ...written, inheritFrom: undefined });
}

/**
 * Discovers how the ensemble's servers are run, and which settings they inherit. There are three cases:
 * 1. Some host is installed. The ensemble then keeps its current service, and inherits nothing new.
 * 2. No host is installed, but an interrupted installation has saved its values, which are used again.
 * 3. Neither is so, and the values for a first installation are discovered.
 */
export async function inspectEnsemble(
  runtime: Connections,
  written: WrittenEnsemble,
  addressRecord: AddressRecord | undefined,
): Promise<DiscoveredEnsemble> {
  const { saved, answers } = await readHosts(runtime, written, addressRecord);
  const installations = listEvidence(answers);

  const installedHosts = listInstalledHosts(answers, written);
  if (installedHosts.length > 0) return describeInstalledEnsemble(written, installedHosts, saved);

  const hasEveryHostAnswered = installations.length === answers.length;
  if (saved) return resumeFirstInstallation(saved, { hasEveryHostAnswered });

  return discoverForFirstInstallation(written, installations);
}

/** Saves the discovered values on the ensemble's hosts. Called before anything is installed. */
export function saveEnsembleDiscovery(runtime: Connections, args: EnsembleArgs): Promise<void> {
  // Only values that never change are saved, so an interrupted write cannot make the hosts disagree. That excludes the
  // server ids, which are read from zoo.cfg, and the address record, which a migration saves (`recorded-addresses.ts`).
  const discovered = discoveredEnsembleSchema.parse({
    service: args.service,
    inherited: args.inherited,
    // The version and the members of the first installation.
    origin: args.origin ?? { version: args.version, connectString: formatEnsembleConnectString(args) },
  });
  return writeDiscovered(getEnsembleHosts(runtime, args), getEnsembleId(args), discovered);
}

export function deleteEnsembleDiscovery(
  runtime: Connections,
  args: EnsembleArgs,
  names: readonly string[],
): Promise<void> {
  const hosts = names.map((name) => runtime.host(name));
  return removeDiscovered(hosts, getEnsembleId(args));
}

/** Reads the saved values, and asks each host what is installed there. */
async function readHosts(
  runtime: Connections,
  written: WrittenEnsemble,
  addressRecord: AddressRecord | undefined,
): Promise<{ saved: DiscoveredEnsemble | undefined; answers: Answers<Host, HostInstallation> }> {
  const id = getEnsembleId(written);
  // The inspection starts now, so that it overlaps with reading the saved values. Either call below gets its results
  // from the cache of `engine/observation.ts`, except that new connections repeat the reads that have not finished yet.
  prefetch(() => inspectHosts(runtime, written));
  const saved = await readDiscovered([getEnsembleHosts(runtime, written)], id, discoveredEnsembleSchema);
  if (!saved) return { saved, answers: await inspectHosts(runtime, written) };

  // Any one host of an installed ensemble knows the ids of all members, so there is no need to wait for hosts that are
  // down.
  const impatient = { migration: id, hosts: [shortenConnectTimeouts(written.hosts)], addressRecord };
  const answers = await withRuntime(impatient, (connections) => inspectHosts(connections, written));
  return { saved, answers };
}

function inspectHosts(
  runtime: Connections,
  written: WrittenEnsemble,
): Promise<Answers<Host, HostInstallation>> {
  const hosts = getEnsembleHosts(runtime, written);
  return askEach(hosts, (host) => inspectInstallation(host, written), RETHROW_FAILED);
}

interface InstalledHost extends HostInstallation {
  readonly host: Host;
}

/** Lists the hosts that have answered, and have a release that this package has installed, or the requested release. */
function listInstalledHosts(
  answers: Answers<Host, HostInstallation>,
  written: WrittenEnsemble,
): InstalledHost[] {
  const installedHosts: InstalledHost[] = [];
  for (const [host, answer] of answers) {
    if (answer.state === "unknown") continue;
    const { versions, isManaged } = answer.value;
    const isInstalled = versions.some((version) => isManaged || version === getVersion(written));
    if (isInstalled) installedHosts.push({ ...answer.value, host });
  }
  return installedHosts;
}

/**
 * Returns the saved values. If those are lost, the service and the origin are derived from the installed hosts instead.
 */
async function describeInstalledEnsemble(
  written: WrittenEnsemble,
  installedHosts: readonly InstalledHost[],
  savedOnMostHosts: DiscoveredEnsemble | undefined,
): Promise<DiscoveredEnsemble> {
  // Hosts that are about to be added have no saved values, and may be the majority. So if most hosts have none, the
  // read is repeated on only the installed hosts.
  const hosts = installedHosts.map(({ host }) => host);
  const saved =
    savedOnMostHosts ?? (await readDiscovered([hosts], getEnsembleId(written), discoveredEnsembleSchema));
  // Every installed host has at least one version.
  const version = installedHosts[0]?.versions[0] as string;
  const derived: DiscoveredEnsemble = {
    service: installedHosts.some(({ hasUnit }) => hasUnit) ? "systemd" : "zkServer",
    origin: { version, connectString: formatEnsembleConnectString(written) },
  };
  return { ...derived, ...saved, installedIds: findInstalledIds(written, installedHosts) };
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

/**
 * An installation has saved its values, but has not configured any host. The user may still choose another release,
 * whose own defaults then apply, so the saved origin is dropped. It is kept if a host that did not answer may be
 * installed.
 */
function resumeFirstInstallation(
  saved: DiscoveredEnsemble,
  { hasEveryHostAnswered }: { readonly hasEveryHostAnswered: boolean },
): DiscoveredEnsemble {
  return hasEveryHostAnswered ? { ...saved, origin: undefined } : saved;
}

async function discoverForFirstInstallation(
  { inheritFrom }: WrittenEnsemble,
  installations: readonly HostInstallation[],
): Promise<DiscoveredEnsemble> {
  const service = installations.every(({ runsSystemd }) => runsSystemd) ? "systemd" : "zkServer";
  return { service, inherited: inheritFrom ? await findInheritedSettings(inheritFrom) : {} };
}

/**
 * Reads the settings that a new ensemble inherits from running servers. Returns none if the servers are stopped; the
 * migration later compares both ensembles and refuses missing settings.
 */
function findInheritedSettings(from: { hosts: Hosts; clientPort?: number }): Promise<Record<string, string>> {
  return withRuntime({ migration: NO_MIGRATION_ID, hosts: [from.hosts] }, async (runtime) => {
    const hosts = getEnsembleHosts(runtime, from);
    // Nothing is started or stopped here. These placeholders keep discovery from looking for the real commands.
    const discovered = await discoverExistingEnsemble(hosts, { ...from, start: "false", stop: "false" });
    const isAnyServerRunning = discovered.dataDir !== undefined;
    if (!isAnyServerRunning) return {};
    const ensemble = buildReadOnlyEnsemble(from, discovered).withHosts(runtime);
    const facts = await observeEnsemble(ensemble, { findsSupervisors: false });
    return selectInheritedSettings(await observeSettings(ensemble, facts)).inherited;
  });
}
