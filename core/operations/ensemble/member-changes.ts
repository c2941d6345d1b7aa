/**
 * The questions about a change of a managed ensemble's members that `ensure.ts` and its preview share: whether the members
 * change, whether they may, and which consumers (declared services that use the ensemble) must be repointed to which members.
 */
import { listHostNames } from "../../arguments/hosts";
import { reconstructRuns } from "../../engine/journal";
import type { Hosts } from "../../host/contract";
import { shortenConnectTimeouts } from "../../migration/session/short-timeouts";
import { requireAllowed } from "../../migration/state/allowed-operations";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { isServing } from "../../zookeeper/steps/install/drift";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import { listLeavingHosts, type Roster } from "../../zookeeper/steps/install/roster";
import type { Round } from "../../zookeeper/steps/install/rounds";
import type { ChangeOptions } from "./change-options";
import { hasOtherMembersThanRecorded } from "./ensemble-journal";
import { withEnsembleRuntime } from "./ensemble-runtime";
import { peekAtJournal } from "./peek-at-journal";
import { observeSituation } from "./situation";

/**
 * Comes before the roster is built, so that no other refusal advises on a change that is not allowed.
 * @throws Refusal if `hosts` has other members than the installation, while a migration depends on them
 */
export async function requireMembersChangeable(args: EnsembleArgs, options: ChangeOptions): Promise<void> {
  const { previousHosts, isTarget } = options;
  if (!(await areMembersChanged(args, previousHosts))) return;
  const hosts = shortenConnectTimeouts({
    ...args.hosts,
    ...listLeavingHosts(args.hosts, previousHosts ?? {}),
  });
  const situation = await withEnsembleRuntime({ ...args, hosts }, observeSituation);
  requireAllowed(situation, { operation: "change the members", isTarget });
}

/** Compares with the hosts of the last successful update. If there was none, only the journal can tell what is installed. */
async function areMembersChanged(args: EnsembleArgs, previousHosts: Hosts | undefined): Promise<boolean> {
  if (previousHosts) return haveHostsChanged(args, previousHosts);
  return hasOtherMembersThanRecorded(args, reconstructRuns(await peekAtJournal(args)));
}

/** Whether an address was added to the hosts, or removed from them. */
export function haveHostsChanged({ hosts }: Pick<EnsembleArgs, "hosts">, previous: Hosts = hosts): boolean {
  const removed = listLeavingHosts(hosts, previous);
  const added = listLeavingHosts(previous, hosts);
  return listHostNames({ ...removed, ...added }).length > 0;
}

/** Lists the consumers that the ensemble itself repoints. That is none while a migration repoints them. */
export function listFollowingConsumers({ consumers = [], onlyChecksConsumers }: ChangeOptions) {
  return onlyChecksConsumers ? [] : consumers;
}

/**
 * Returns the members to which the consumers must be repointed before a round removes a server that they may be using.
 * @returns undefined if the round needs no repointing: it removes no serving member, or it restarts the ensemble on older
 *   data, which stops all members, so that none is left to use
 */
export function listMembersToFollow(
  roster: Roster,
  servers: readonly ServerState[],
  { kind, removed, live, added }: Round,
): string[] | undefined {
  if (kind === "olderData") return undefined;
  const removesServingMember = servers.some((server) => removed.includes(server.name) && isServing(server));
  if (!removesServingMember) return undefined;
  return roster.wanted.filter((name) => live.includes(name) && !added.includes(name));
}
