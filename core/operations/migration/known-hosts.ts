/**
 * Checks for a program that also creates machines. Its preview cannot plan a migration, because the addresses of those machines
 * are still unknown. So the providers check the _known_ hosts, which exist already, and later wait for the new ones to boot.
 * Changes nothing.
 */
import { listHostNames } from "../../arguments/hosts";
import { ask, assumeIfUnknown, RETHROW_FAILED, type Answer } from "../../engine/ask";
import { collectRefusalProblems, defineProblem, HostUnreachable, type Problem } from "../../engine/errors";
import { forgetSilentHosts } from "../../engine/observation";
import { waitFor } from "../../engine/wait";
import type { Host, Hosts } from "../../host/contract";
import { Deadline } from "../../host/deadline";
import { pingScript } from "../../host/reachable";
import { discoverEnsemble } from "../../migration/discovery/discover-ensemble";
import { findMigrationsOnHosts, type FoundMigration } from "../../migration/ownership/found-migrations";
import { tryHostPrerequisites } from "../../migration/preflight/hosts/try-hosts";
import type { Caller } from "../../migration/session/progress";
import { withRuntime } from "../../migration/session/runtime";
import { shortenConnectTimeouts } from "../../migration/session/short-timeouts";
import { getVersion, type WrittenEnsemble, type WrittenExisting } from "../../zookeeper/config/args";
import { completeExistingSource } from "../../zookeeper/discovery/complete";
import { buildReadOnlyEnsemble, discoverExistingEnsemble } from "../../zookeeper/observation/discover";
import { checkQuorumServes } from "../../zookeeper/observation/donor";
import { observeEnsemble } from "../../zookeeper/observation/observe";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { checkPreflight } from "../../zookeeper/steps/install/check-preflight";
import { checkLocalArchive, checkRelease } from "../../zookeeper/steps/install/check-release";
import { inspectHosts } from "../../zookeeper/steps/install/preflight";
import { withEnsembleRuntime } from "../ensemble/ensemble-runtime";

/** How long a machine that the same update has created may take until its sshd answers. */
const CREATED_BOOT_TIMEOUT_MS = 300_000;
/** Any other machine is more likely to be off than to be booting. */
const BOOT_TIMEOUT_MS = 60_000;
const BOOT_POLL_MS = 2_000;

/** Checks the login, the privileges and the tools of each host. */
export function checkKnownHosts(hosts: Hosts): Promise<Problem[]> {
  return collectRefusalProblems(() =>
    withHosts(hosts, async (runtime, opened) => {
      const failures = await listConnectFailures(opened);
      if (failures.length === 0) await tryHostPrerequisites(runtime);
      return failures.map(knownHostUnreachableProblem);
    }),
  );
}

/** Checks the release, and that it can be installed on these members, of which there may be none. */
export function checkKnownMembers(written: WrittenEnsemble): Promise<Problem[]> {
  return collectRefusalProblems(async () => {
    if (listHostNames(written.hosts).length === 0)
      return checkLocalArchive({ ...written, version: getVersion(written) });
    const args = await discoverEnsemble(written);
    return withEnsembleRuntime(args, async (runtime) => {
      const facts = await inspectHosts(runtime, args);
      const withoutRelease = facts
        .filter(({ seen }) => seen?.unpacked === false)
        .map(({ name }) => runtime.host(name));
      return [...(await checkRelease(args, withoutRelease)), ...checkPreflight(args, facts)];
    });
  });
}

/** Checks that the source serves, and that its directories and commands are given or can be discovered. */
export function checkKnownSource(source: WrittenExisting): Promise<Problem[]> {
  return collectRefusalProblems(() =>
    withHosts(source.hosts, async (runtime, opened) => {
      const args = completeExistingSource(source, await discoverExistingEnsemble(opened, source));
      return checkQuorumServes(await observeEnsemble(buildReadOnlyEnsemble(source, args).withHosts(runtime)));
    }),
  );
}

/** Reads the journals on those hosts that answer quickly. */
export function findMigrationsOnKnownHosts(hosts: Hosts): Promise<Answer<FoundMigration[]>> {
  return ask(
    withHosts(shortenConnectTimeouts(hosts), (runtime) => findMigrationsOnHosts(runtime, runtime.hostNames)),
  );
}

/**
 * Waits until the machines of an installation answer on their SSH port, and names those that do not. Whatever is still wrong
 * then is left to the usual checks.
 * @param options.areCreated whether other resources of the program create or prepare the machines
 */
export async function waitForSshd(hosts: Hosts, caller: Caller, { areCreated = false } = {}): Promise<void> {
  // A host with `dialErrorLimit` is not awaited unless it is being created, because with that setting the user has
  // already said how long to wait for it.
  const awaited = Object.entries(hosts).filter(
    ([, { connection }]) => areCreated || connection.dialErrorLimit === undefined,
  );
  const deadline = new Deadline(areCreated ? CREATED_BOOT_TIMEOUT_MS : BOOT_TIMEOUT_MS);
  const observe = async () => {
    forgetSilentHosts();
    const silentHosts = await listHostsWithoutSshd(Object.fromEntries(awaited));
    const names = silentHosts.join(", ");
    if (silentHosts.length > 0) {
      const secondsLeft = Math.ceil(deadline.remaining() / 1000);
      caller.show?.(`waiting for ${names} to boot: no SSH server answers yet (${secondsLeft} s left)`);
    }
    return { done: silentHosts.length === 0, found: names };
  };
  await waitFor(observe, { timeoutMs: deadline.ms, everyMs: BOOT_POLL_MS });
}

function withHosts<T>(
  hosts: Hosts,
  act: (runtime: RuntimeContext, opened: Host[]) => Promise<T>,
): Promise<T> {
  return withRuntime({ migration: "", hosts: [hosts] }, (runtime) =>
    act(
      runtime,
      listHostNames(hosts).map((name) => runtime.host(name)),
    ),
  );
}

async function listHostsWithoutSshd(hosts: Hosts): Promise<string[]> {
  const failures = await ask(
    withHosts(shortenConnectTimeouts(hosts), (_, opened) => listConnectFailures(opened)),
  );
  return assumeIfUnknown(failures, [])
    .filter(({ failureCause }) => failureCause === "unreachable")
    .map(({ host }) => host);
}

async function listConnectFailures(hosts: readonly Host[]): Promise<HostUnreachable[]> {
  const failures = await Promise.all(hosts.map(findConnectFailure));
  return failures.filter((failure) => failure !== undefined);
}

async function findConnectFailure(host: Host): Promise<HostUnreachable | undefined> {
  const ping = await ask(host.exec(pingScript, {}), RETHROW_FAILED);
  return ping.state === "unknown" && ping.error instanceof HostUnreachable ? ping.error : undefined;
}

const knownHostUnreachableProblem = defineProblem(
  "known-host-unreachable",
  ({ host, reason, fix }: HostUnreachable) => ({
    where: host,
    message: `there is no SSH connection: ${reason}.`,
    fix,
  }),
);
