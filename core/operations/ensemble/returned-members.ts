/**
 * Stops the former members that were replaced while their hosts were down, once those hosts return. A majority of them
 * would serve the old data.
 *
 * The arguments no longer have these hosts, so the resource's state keeps their SSH addresses and host keys, and a current
 * member's login is tried. The records on the hosts are not enough: root there could direct that login to any machine.
 */
import { listHostNames } from "../../arguments/hosts";
import { askEach, selectConfirmed } from "../../engine/ask";
import type { Hosts } from "../../host/contract";
import { listServersThatReach } from "../../migration/preflight/members/former-members";
import { shortenConnectTimeouts } from "../../migration/session/runtime";
import { getEnsembleId, getHostAddress, type EnsembleArgs } from "../../zookeeper/config/args";
import { readIdRecords, type IdRecord } from "../../zookeeper/server/id-records";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { inspectInstallation } from "../../zookeeper/steps/install/installation";
import { retireMember, type MemberContext } from "../../zookeeper/steps/install/member-steps";
import { withEnsembleRuntime } from "./members";

/** Selects the hosts that have left without being disabled, and drops their logins. They are named by their addresses. */
export async function selectLostHosts(args: EnsembleArgs, ...former: readonly Hosts[]): Promise<Hosts> {
  const lost = (await withMembers(args, (runtime) => readRecords(runtime, args))).filter(
    ({ wasLost }) => wasLost,
  );
  const entries = former.flatMap((hosts) =>
    Object.entries(hosts).map(
      ([
        name,
        {
          connection: { host, port, hostKey },
        },
      ]) => {
        const address = getHostAddress(hosts, name);
        return [address, { address, connection: { host, port, hostKey } }] as const;
      },
    ),
  );
  return Object.fromEntries(
    entries.filter(
      ([address]) => !isMember(args, address) && lost.some((record) => record.address === address),
    ),
  );
}

/** Returns the addresses of the lost hosts on which a server of this ensemble runs, and that we can log in to. Changes nothing. */
export async function findReturnedMembers(args: EnsembleArgs, lostHosts: Hosts): Promise<string[]> {
  const addresses = listHostNames(lostHosts).filter((address) => !isMember(args, address));
  if (addresses.length === 0) return [];
  return withMembers(args, async (runtime) => {
    const records = await readRecords(runtime, args);
    const hasReturned = async (address: string) => {
      if ((await listServersThatReach(runtime.ensemble("target").servers, address)).length === 0)
        return false;
      const installed = await withLostHost(args, lostHosts[address], ({ host }) =>
        inspectInstallation(host, args),
      );
      // The host may have been reused for another ensemble, which would list none of the members that stayed.
      const hasStayed = (voter: string) =>
        isMember(args, voter) || records.some((record) => record.address === voter && !record.wasLost);
      return installed.isManaged && installed.voters.some((voter) => hasStayed(voter.address));
    };
    return selectConfirmed(await askEach(addresses, hasReturned));
  });
}

/** Stops and disables the server on a lost host. Takes no lock, because the host is no member. */
export async function retireReturnedMember(
  args: EnsembleArgs,
  lost: Hosts[string] | undefined,
): Promise<void> {
  // Ask the host for its supervisor, because `args.service` is a guess when no member can be inspected.
  const { hasUnit } = await withLostHost(args, lost, ({ host }) => inspectInstallation(host, args));
  await withLostHost({ ...args, service: hasUnit ? "systemd" : "zkServer" }, lost, retireMember);
}

function withLostHost<T>(
  args: EnsembleArgs,
  lost: Hosts[string] | undefined,
  act: (context: MemberContext) => Promise<T>,
): Promise<T> {
  const [member] = Object.values(args.hosts);
  if (!member || !lost) throw new Error("a lost host, and a member with a login, are required");
  const { host, port, hostKey } = lost.connection;
  // The system's OpenSSH client would be given the member's alias.
  const connection = { ...member.connection, host, port, hostKey, systemSsh: undefined };
  const installed = { ...args, hosts: { ...args.hosts, [LOST_HOST]: { ...member, ...lost, connection } } };
  return withMembers(installed, (runtime) => act({ runtime, host: runtime.host(LOST_HOST), installed }));
}

const LOST_HOST = "former-member";

function withMembers<T>(args: EnsembleArgs, act: (runtime: RuntimeContext) => Promise<T>): Promise<T> {
  return withEnsembleRuntime({ ...args, hosts: shortenConnectTimeouts(args.hosts) }, act);
}

function readRecords(runtime: RuntimeContext, args: EnsembleArgs): Promise<IdRecord[]> {
  return readIdRecords(
    runtime.hostNames.map((name) => runtime.host(name)),
    getEnsembleId(args),
  );
}

function isMember({ hosts }: EnsembleArgs, address: string): boolean {
  return listHostNames(hosts).some((name) => getHostAddress(hosts, name) === address);
}
