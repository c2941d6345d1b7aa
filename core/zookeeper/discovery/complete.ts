/**
 * Completes the user's ("written") arguments for an existing ensemble with the values that `observation/discover.ts` has found
 * on its hosts, and refuses if a required value is still missing. `complete-managed.ts` does the same for a managed ensemble.
 *
 * A written value takes precedence over a discovered one. The only exception is a written client port that other hosts cannot
 * reach: see `chooseClientPort`.
 */
import { listHostNames } from "../../arguments/hosts";
import { defineProblem, Refusal } from "../../engine/errors";
import { omitUndefined } from "../../engine/json";
import { advise, OR, repair } from "../../engine/remedy";
import {
  DEFAULT_CLIENT_PORT,
  type ExistingArgs,
  type WrittenExisting,
  type WrittenExistingTarget,
} from "../config/args";
import { targetProfileSchema, type ExistingTargetArgs } from "../config/target";
import type { DiscoveredExisting, DiscoveredTarget } from "./discovered-values";
import { listUnwrittenCommands, requireCommandsKnown } from "./missing-commands";

/** @throws Refusal if the data directory or a command was neither written nor discovered */
export function completeExistingSource(
  written: WrittenExisting,
  discovered: DiscoveredExisting = {},
): ExistingArgs {
  const dataDir = written.dataDir ?? discovered.dataDir;
  if (dataDir === undefined) throw new Refusal([dataDirUnknownProblem(listHostNames(written.hosts))]);
  requireCommandsKnown("source", written, discovered);
  return mergeDiscovered(written, { ...discovered, dataDir });
}

/**
 * Unlike a source, a target must have been seen running, because only its running servers show its *profile*: their release
 * and their settings.
 *
 * @param options.needsCommands false if no server of the target is ever stopped or started
 * @throws Refusal if no server was seen running, or a command is needed but neither written nor discovered
 */
export function completeExistingTarget(
  written: WrittenExistingTarget,
  discovered: DiscoveredTarget,
  { needsCommands }: { readonly needsCommands: boolean },
): ExistingTargetArgs {
  const { dataDir, addressRecord, isTakenOver, predecessors } = discovered;
  const profile = targetProfileSchema.safeParse(discovered);
  if (dataDir === undefined || !profile.success)
    throw new Refusal([targetNotRunningProblem(listHostNames(written.hosts))]);
  if (needsCommands) requireCommandsKnown("target", written, discovered);
  return {
    ...mergeDiscovered(written, { ...discovered, dataDir }),
    ...profile.data,
    ...omitUndefined({ addressRecord, isTakenOver, predecessors }),
    notInherited: written.notInherited,
  };
}

function mergeDiscovered(
  written: WrittenExisting,
  discovered: DiscoveredExisting & { readonly dataDir: string },
): ExistingArgs {
  const { inContainers, peerNames, tls, supervisors = {} } = discovered;
  return {
    ...written,
    clientPort: chooseClientPort(written, discovered),
    ...omitUndefined({ tls }),
    dataDir: written.dataDir ?? discovered.dataDir,
    dataLogDir: written.dataLogDir ?? discovered.dataLogDir,
    discovered: listDiscoveredArgumentNames(written, discovered),
    supervisors,
    ...(inContainers && { inContainers }),
    ...omitUndefined({ peerNames }),
  };
}

/**
 * A server with TLS may keep a plaintext port that listens only on loopback. If the user has written that port, the discovered
 * port replaces it. That is the TLS port, which other hosts can reach.
 */
function chooseClientPort(written: WrittenExisting, { clientPort, tls }: DiscoveredExisting): number {
  const fallbackPort = clientPort ?? DEFAULT_CLIENT_PORT;
  if (written.clientPort === undefined) return fallbackPort;
  const isWrittenPortLoopbackOnly = tls?.isPlainLocal && written.clientPort === tls.plainPort;
  return isWrittenPortLoopbackOnly ? fallbackPort : written.clientPort;
}

/** Names the arguments that the user has left to discovery, such as `["dataDir", "start", "stop"]`. The preview shows them. */
function listDiscoveredArgumentNames(
  written: WrittenExisting,
  discovered: DiscoveredExisting,
): ExistingArgs["discovered"] {
  const portAndDirectories = (["clientPort", "dataDir", "dataLogDir"] as const).filter(
    (name) => written[name] === undefined && discovered[name] !== undefined,
  );
  const commandNames = new Set(listUnwrittenCommands(written).map(({ verb }) => verb));
  return [...portAndDirectories, ...commandNames];
}

const dataDirUnknownProblem = defineProblem("source-folder-unknown", (hosts: readonly string[]) => ({
  where: "source.dataDir",
  message:
    `this is not set, and no running server on ${hosts.join(", ")} shows it. ` +
    "It is the directory that holds version-2 with the snapshots.",
  fix: "Start the old servers, and set source.clientPort if a host has several. Or set source.dataDir and source.dataLogDir.",
}));

const targetNotRunningProblem = defineProblem("target-not-running", (hosts: readonly string[]) => ({
  where: "target",
  message: `this has no distribution, so it must be an ensemble that runs already, but no ZooKeeper server was found serving on ${hosts.join(", ")}.`,
  ...advise`Start ${repair(hosts, "its servers")}, and set target.clientPort if a host has several. ${OR}Or set target.distribution, to have ZooKeeper installed there.`,
}));
