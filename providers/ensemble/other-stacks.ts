/**
 * Refuses a `ZooKeeperEnsemble` that needs the directories or ports of an installation that another stack owns. This
 * check takes no lock, so that previews can run it. `core/operations/ensemble/session.ts` checks the owner again under
 * the lock.
 *
 * The hosts record an installation's owner by its URN and by its `instance` token, a random output of the resource.
 * Pulumi gives `check` no outputs, so there are two variants. A _joining_ host is one on which this resource has not
 * installed the ensemble yet.
 *
 * | variant                      | for                        | hosts asked | knows its own by | if a command fails      |
 * | ---------------------------- | -------------------------- | ----------- | ---------------- | ----------------------- |
 * | `requireNoOtherStack`        | `diff`, `create`, `update` | all         | the token        | throws                  |
 * | `checkJoiningHostsUnclaimed` | `check`                    | joining     | the URN          | reports nothing         |
 */
import { listHostNames } from "../../core/arguments/hosts";
import { readArguments } from "../../core/arguments/read";
import { hasUnknownValue } from "../../core/arguments/unknown-values";
import { ask } from "../../core/engine/ask";
import { Refusal, type Problem } from "../../core/engine/errors";
import type { Hosts } from "../../core/host/contract";
import { checkOtherInstallations } from "../../core/migration/ownership/installation-conflicts";
import {
  findOtherInstallations,
  UNKNOWN_OWNER,
  type OtherInstallation,
} from "../../core/migration/ownership/other-stacks";
import type { Caller } from "../../core/migration/session/progress";
import { withRuntime } from "../../core/migration/session/runtime";
import { shortenConnectTimeouts } from "../../core/migration/session/short-timeouts";
import {
  ensembleSchema,
  getEnsembleId,
  getHostAddress,
  type WrittenEnsemble,
} from "../../core/zookeeper/config/args";
import { extractArguments, toCaller, type Properties } from "../lifecycle/lifecycle";
import { ensembleStateSchema, parseState } from "../lifecycle/state";

/** The hosts, directories and ports that a resource wants for its ensemble. */
interface Reservation {
  readonly args: WrittenEnsemble;
  readonly caller: Caller;
  /** The hosts on which this resource has installed the ensemble already. */
  readonly installedNames: readonly string[];
  /** All other hosts in `args`. */
  readonly joiningHosts: Hosts;
}

interface Search {
  readonly hostsToAsk: Hosts;
  /** Whether an installation with this resource's URN counts as its own, without comparing the tokens. */
  readonly treatsSameUrnAsOwn: boolean;
}

/** @throws Refusal if the ensemble conflicts with another stack's on any of its hosts */
export async function requireNoOtherStack(olds: Properties, news: Properties): Promise<void> {
  const reservation = readReservation(olds, news);
  if (!reservation) return;
  // Installed members get a short timeout, because a rollback must not wait for a member that is down. Joining hosts keep
  // their full timeout.
  const hostsToAsk = { ...shortenConnectTimeouts(reservation.args.hosts), ...reservation.joiningHosts };
  const problems = await findConflicts(reservation, { hostsToAsk, treatsSameUrnAsOwn: false });
  if (problems.length > 0) throw new Refusal(problems);
}

/** Reports the conflicts on the joining hosts. The other hosts are left to `diff`, which also runs in a preview. */
export async function checkJoiningHostsUnclaimed(olds: Properties, news: Properties): Promise<Problem[]> {
  const search = async () => {
    const reservation = readReservation(olds, news);
    if (!reservation) return [];
    // A new resource has no token yet, so a finished installation with its URN belongs to a predecessor.
    const isExistingResource = Object.keys(olds).length > 0;
    return findConflicts(reservation, {
      hostsToAsk: reservation.joiningHosts,
      treatsSameUrnAsOwn: isExistingResource,
    });
  };
  // A failure is ignored, because the rest of `check` explains it better, and `create` and `diff` search again.
  const answer = await ask(search());
  return answer.state === "known" ? answer.value : [];
}

/** @returns undefined if nothing can be compared: the arguments are not known, or no URN tells this stack from others */
function readReservation(olds: Properties, news: Properties): Reservation | undefined {
  const caller = toCaller(news, olds);
  const args = readKnownArguments(news);
  const hasUrn = Boolean(caller.urns?.length);
  if (!args || !hasUrn) return undefined;
  const installedNames = listInstalledHostNames(olds, args);
  const joiningHosts = Object.fromEntries(
    Object.entries(args.hosts).filter(([name]) => !installedNames.includes(name)),
  );
  return { args, caller, installedNames, joiningHosts };
}

/** @returns undefined for arguments that are not valid, which `check` refuses, or that a preview does not know yet */
function readKnownArguments(properties: Properties): WrittenEnsemble | undefined {
  // The consumers reserve nothing on the ensemble's hosts, so it does not matter if they are unknown or invalid.
  const { consumers: _consumers, ...written } = extractArguments(properties);
  if (hasUnknownValue(written)) return undefined;
  const parsed = readArguments(ensembleSchema, written);
  return "args" in parsed ? parsed.args : undefined;
}

/** Lists the hosts in `args` on which this resource has installed the ensemble already. */
function listInstalledHostNames(olds: Properties, args: WrittenEnsemble): string[] {
  // After a failed first installation, the directories and ports may have been corrected, so every host joins anew.
  if (parseState(ensembleStateSchema, olds).neverRan) return [];
  const oldHosts = readKnownArguments(olds)?.hosts ?? {};
  const oldAddresses = listHostNames(oldHosts).map((name) => getHostAddress(oldHosts, name));
  return listHostNames(args.hosts).filter((name) => oldAddresses.includes(getHostAddress(args.hosts, name)));
}

async function findConflicts(reservation: Reservation, search: Search): Promise<Problem[]> {
  const { args, installedNames } = reservation;
  const { installations, answeredNames } = await readInstallations(reservation, search);
  const hasEveryHostAnswered = listHostNames(args.hosts).every((name) => answeredNames.includes(name));
  const foreignInstallations = hasEveryHostAnswered ? installations : omitOwnerless(installations);
  return checkOtherInstallations(args, foreignInstallations, installedNames);
}

/**
 * Lists the installations that are not this resource's own.
 * @throws MigrationError if a joining host fails. An unreachable host is passed over, because an
 *   installation refuses such a host anyway.
 */
async function readInstallations(
  { args, caller, joiningHosts }: Reservation,
  { hostsToAsk, treatsSameUrnAsOwn }: Search,
): Promise<{ readonly installations: OtherInstallation[]; readonly answeredNames: string[] }> {
  const { others, failures } = await withRuntime(
    { migration: getEnsembleId(args), hosts: [hostsToAsk] },
    (runtime) => {
      const hosts = runtime.hostNames.map((name) => runtime.host(name));
      return findOtherInstallations(hosts, { args, caller, treatsSameUrnAsOwn });
    },
  );
  for (const [name, { cause, error }] of failures) {
    if (name in joiningHosts && cause === "failed") throw error;
  }
  return {
    installations: others,
    answeredNames: Object.keys(hostsToAsk).filter((name) => !failures.has(name)),
  };
}

/**
 * An installation without a known owner may be this resource's own, if the record of that is on a host that has not
 * answered. The check under the lock decides about such an installation.
 */
function omitOwnerless(installations: readonly OtherInstallation[]): OtherInstallation[] {
  return installations.filter(({ owner }) => owner !== UNKNOWN_OWNER);
}
