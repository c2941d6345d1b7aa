/**
 * For `init`: chooses the settings of an ensemble that is to be installed, so that the first preview passes: free ports
 * and directories, a heap that fits, and so on. A setting is written only if it differs from the default of
 * `ZooKeeperEnsemble`.
 */
import type { PlainObject } from "../../core/configuration/connections";
import type { Problem } from "../../core/engine/errors";
import type { Hosts } from "../../core/host/contract";
import { checkOtherInstallations } from "../../core/migration/ownership/installation-conflicts";
import {
  findInstallationsOfAnyOwner,
  type OtherInstallation,
} from "../../core/migration/ownership/other-stacks";
import { recommendConnectionLimit } from "../../core/migration/preflight/forwarding/connection-limits";
import { compareSettings } from "../../core/migration/preflight/settings/compare-settings";
import { ensembleSchema, type EnsembleArgs } from "../../core/zookeeper/config/args";
import { getConfiguredSettings } from "../../core/zookeeper/config/config-files";
import { findKeyThatHidesClientPort } from "../../core/zookeeper/config/hidden-client-port";
import { readInteger } from "../../core/zookeeper/config/setting-values";
import { selectInheritedSettings } from "../../core/zookeeper/config/settings";
import { completeEnsembleArgs } from "../../core/zookeeper/discovery/complete-managed";
import { checkMetricsBindable, checkPreflight } from "../../core/zookeeper/steps/install/check-preflight";
import type { HostFacts } from "../../core/zookeeper/steps/install/preflight";
import { toHostsArgument, withHosts, type Machine } from "./machines";
import type { Source } from "./source";
import { mergeChoices, NO_CHOICE, type TargetChoice } from "./target-choice";
import { chooseDirectories } from "./target-directories";
import { chooseJvm } from "./target-jvm";
import { choosePorts, findTakenPorts } from "./target-ports";

interface TargetSettings extends TargetChoice {
  readonly clientPort: number;
  /** The problems that no setting can solve, such as a missing Java. */
  readonly problems: readonly Problem[];
}

/** What is given about the target before anything is chosen. */
interface TargetBasis {
  readonly hosts: Hosts;
  readonly release: PlainObject;
  /** The settings of zoo.cfg that the target takes over from the source. */
  readonly inherited: ReturnType<typeof selectInheritedSettings>["inherited"];
}

/** @param release the target's `version` and `distribution` */
export async function chooseTargetSettings(
  source: Source,
  machines: readonly Machine[],
  release: PlainObject,
): Promise<TargetSettings> {
  const hosts = toHostsArgument(machines);
  const basis = { hosts, release, inherited: selectInheritedSettings(source.settings).inherited };
  const defaults = buildTargetArgs(basis, NO_CHOICE);
  const installations = await listInstallations(machines);

  // 1. The ports come first, because the hosts are inspected with them.
  const takenPorts = await findTakenPorts(source, machines, { defaults, installations });
  const ports = choosePorts(source, defaults, takenPorts);

  // 2. Candidates for the directories are tried on the hosts. That also yields the facts about each host.
  const buildCandidateArgs = (candidate: TargetChoice) =>
    buildTargetArgs(basis, mergeChoices([ports, candidate]));
  const { directories, facts: hostFacts } = await chooseDirectories(hosts, installations, buildCandidateArgs);

  // 3. The other choices need no further look at the hosts. The order is that of the notes.
  const choice = mergeChoices([
    noteOtherStacks(installations),
    ports,
    chooseBindings(defaults),
    directories,
    chooseService(hostFacts),
    chooseJvm(source, defaults, hostFacts),
    chooseConnectionLimit(source, defaults),
  ]);

  // 4. The result is checked as the first preview would check it. A new stack has not installed anything on any host.
  const args = buildTargetArgs(basis, choice);
  const alreadyInstalledHosts: string[] = [];
  const problems = [
    ...checkOtherInstallations(args, installations, alreadyInstalledHosts),
    ...checkPreflight(args, hostFacts),
    ...compareSettings(source.settings, args).problems,
  ];
  return { ...choice, clientPort: args.clientPort, problems };
}

/** Returns the complete arguments that the ensemble would have with a choice. */
function buildTargetArgs(
  { hosts, release, inherited }: TargetBasis,
  { settings }: TargetChoice,
): EnsembleArgs {
  return completeEnsembleArgs(ensembleSchema.parse({ hosts, ...release, ...settings }), { inherited });
}

/** Lists the ensembles that other stacks have installed on the machines. */
async function listInstallations(machines: readonly Machine[]): Promise<readonly OtherInstallation[]> {
  const { others: installations, failures } = await withHosts(machines, (getHost) =>
    findInstallationsOfAnyOwner(machines.map(({ name }) => getHost(name))),
  );
  const [failure] = failures.values();
  if (failure) throw failure.error;
  return installations;
}

function noteOtherStacks(installations: readonly OtherInstallation[]): TargetChoice {
  const owners = [...new Set(installations.map(({ owner }) => owner))];
  return {
    settings: {},
    notes: owners.map((owner) => `the stack ${owner} has an ensemble on these hosts too`),
  };
}

/** If the old servers listen on only one address, the new servers inherit that, which has two consequences. */
export function chooseBindings(defaults: EnsembleArgs): TargetChoice {
  return mergeChoices([noteBoundClientPort(defaults), chooseMetrics(defaults)]);
}

/** A live move connects to the new servers at the reserved address, where a port that is bound elsewhere does not answer. */
function noteBoundClientPort(defaults: EnsembleArgs): TargetChoice {
  // The key in zoo.cfg that binds the port, such as `clientPortAddress`.
  const zooCfgKey = findKeyThatHidesClientPort(getConfiguredSettings(defaults));
  if (zooCfgKey === undefined) return NO_CHOICE;
  return {
    settings: {},
    notes: [
      `each server listens only on its address, like the old ones (${zooCfgKey}), so the move is by snapshot`,
    ],
  };
}

/** Turns off the metrics if the release could not bind them to the servers' one address too. */
function chooseMetrics(defaults: EnsembleArgs): TargetChoice {
  if (checkMetricsBindable(defaults).length === 0) return NO_CHOICE;
  return {
    settings: { metrics: false },
    notes: [
      `metrics false, because ${defaults.version} would open them on all addresses, unlike 3.8 and later`,
    ],
  };
}

/** Runs the servers without systemd if a host has another unit with the name that ours would get. */
function chooseService(hosts: readonly HostFacts[]): TargetChoice {
  const conflictingHost = hosts.find(({ seen }) => seen?.otherUnit !== undefined);
  if (!conflictingHost || !hosts.every(({ seen }) => seen?.runsSystemd)) return NO_CHOICE;
  return {
    settings: { service: "zkServer" },
    notes: [
      `service zkServer, because ${conflictingHost.name} has another ${conflictingHost.seen?.otherUnit}. WARNING: the new servers will not start after a reboot. To get a unit, remove that file and this setting`,
    ],
  };
}

/**
 * Raises `maxClientCnxns`, ZooKeeper's limit on the connections from one address, if forwarding needs that. All forwarded
 * connections may come from the address of one old host.
 */
export function chooseConnectionLimit(
  { clients }: Pick<Source, "clients">,
  defaults: EnsembleArgs,
): TargetChoice {
  const inheritedLimit = readInteger(getConfiguredSettings(defaults), "maxClientCnxns");
  // Each forwarded client should still get as many connections as the source has allowed it.
  const perClientLimit = inheritedLimit;
  const neededLimit = recommendConnectionLimit(clients, perClientLimit);
  // A limit of 0 means no limit.
  const isTooLow = inheritedLimit > 0 && neededLimit > inheritedLimit;
  if (!isTooLow) return NO_CHOICE;
  return {
    settings: { zooCfg: { maxClientCnxns: neededLimit } },
    notes: [
      `maxClientCnxns ${neededLimit}, because all ${clients.length} connections may be forwarded by one old host`,
    ],
  };
}
