/**
 * For `init`: recognizes an ensemble that already runs on the new hosts. It becomes the target as it is, and nothing
 * is installed.
 */
import { defineProblem, formatAsReason, Refusal, type Problem } from "../../core/engine/errors";
import { existingTargetSchema } from "../../core/zookeeper/config/args";
import type { ExistingTargetArgs } from "../../core/zookeeper/config/target";
import { completeExistingTarget } from "../../core/zookeeper/discovery/complete";
import type { DiscoveredTarget } from "../../core/zookeeper/discovery/discovered-values";
import { checkOpenServersUnused } from "../../core/zookeeper/observation/check-unused";
import { discoverExistingEnsemble, discoverExistingTarget } from "../../core/zookeeper/observation/discover";
import { observeEnsemble } from "../../core/zookeeper/observation/observe";
import { toEnsemble } from "../../core/zookeeper/server/build-ensemble";
import { requireTcpForwarding, toHostsArgument, withHosts, type Machine } from "./machines";

export interface RunningTarget {
  readonly args: ExistingTargetArgs;
  readonly discovered: DiscoveredTarget;
  /** The signs of other applications: its clients and its znodes. */
  readonly uses: readonly Problem[];
}

/**
 * @param namedPort the client port in `--target`
 * @returns undefined if no server runs on the machines
 * @throws Refusal if servers run there, but none serves
 */
export function findRunningTarget(
  machines: readonly Machine[],
  namedPort?: number,
): Promise<RunningTarget | undefined> {
  const written = existingTargetSchema.parse({ hosts: toHostsArgument(machines) });
  const hostNames = machines.map(({ name }) => name);
  return withHosts(machines, async (getHost) => {
    const hosts = { host: getHost, hostNames };
    const { clientPort } = await discoverExistingEnsemble(hostNames.map(getHost), { clientPort: namedPort });
    if (clientPort === undefined) return undefined;
    await requireTcpForwarding([{ machines, port: clientPort }]);
    const discovered = await discoverExistingTarget(hosts, { ...written, clientPort });
    if (discovered.version === undefined) throw new Refusal([targetNotServingProblem(hostNames)]);
    const args = completeExistingTarget(written, discovered, { needsCommands: false });
    const ensemble = toEnsemble("target", args).withHosts(hosts);
    return {
      args,
      discovered,
      uses: await checkOpenServersUnused(ensemble, await observeEnsemble(ensemble)),
    };
  });
}

const INSTALL_BESIDE_ADVICE = "To install another ensemble beside it, run init again with --release.";

const targetNotServingProblem = defineProblem("init-target-not-serving", (names: readonly string[]) => ({
  where: "--target",
  message: `ZooKeeper runs on ${names.join(", ")}, but no server there serves clients.`,
  fix: `To move to that ensemble, have its owner repair it. ${INSTALL_BESIDE_ADVICE}`,
}));

export const targetInUseProblem = defineProblem("init-target-in-use", (uses: readonly Problem[]) => ({
  where: "--target",
  message:
    "the whole ensemble cannot move to these hosts, because that replaces all the data of the ensemble that runs there, and restarts it. " +
    `It is in use: ${describeUses(uses)}. Only a Pegasus cluster can move to a shared ensemble.`,
  fix: `Check that --source and --target are not swapped, or name other hosts. ${INSTALL_BESIDE_ADVICE}`,
}));

export function describeUses(uses: readonly Problem[]): string {
  return [...new Set(uses.map(formatAsReason))].join("; ");
}
