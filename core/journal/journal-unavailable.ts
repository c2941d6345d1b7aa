/**
 * Explains why the journal could not be read or written on a quorum of the hosts, and what the operator can do about it.
 *
 * The advice is built with `advise` templates. Their placeholders do no work: each renders as some words, such as "pulumi up" for
 * `UP`, and tags the text with the action that it describes, so that tests can carry the advice out.
 */
import type { Outcomes } from "../engine/enough";
import { MigrationError, Refusal } from "../engine/errors";
import {
  advise,
  appendAlternative,
  moveOption,
  repair,
  restoreAddresses,
  SAME_COMMAND,
  setting,
  UP,
  type Advice,
} from "../engine/remedy";
import { HostIsAnother, type Host } from "../host/contract";
import { adviseUnrecordedNames } from "./unrecorded-names";

/** Too few hosts could read or write the journal. */
export class JournalUnavailable extends MigrationError {}

/** `unrecordedName` is the DNS name by which a host was dialled, if no IP address is on record for it. */
type NamedHost = Pick<Host, "name" | "unrecordedName">;

interface FailedAccess {
  readonly access: "read" | "write";
  readonly sourceHosts: readonly NamedHost[];
  readonly targetHosts: readonly NamedHost[];
  readonly outcomes: Outcomes<NamedHost, unknown>;
}

export function explainUnavailableJournal(failed: FailedAccess): Error {
  const { failures } = failed.outcomes;
  // A host whose address leads to another machine is not gone, so the advice to bring it back or to retire it would mislead.
  const misdirected = [...failures.values()]
    .filter((failure) => failure instanceof HostIsAnother)
    .flatMap((failure) => failure.problems);
  if (misdirected.length > 0) return new Refusal(misdirected);

  const hosts = [...failed.sourceHosts, ...failed.targetHosts];
  const hostNames = hosts.map((host) => host.name);
  const reasons = hosts.flatMap((host) => failures.get(host)?.message ?? []);
  return new JournalUnavailable(
    "journal-without-majority",
    `cannot ${failed.access} the journal on a majority of ${hostNames.join(", ")}: ${reasons.join("; ")}.`,
    { advice: adviseOnFailedAccess(failed) },
  );
}

/** Offers up to three alternatives: bring the hosts back, declare the source retired, or correct the DNS records. */
function adviseOnFailedAccess(failed: FailedAccess): Advice {
  let advice = adviseBringingHostsBack(failed);
  if (maySourceBeRetired(failed)) advice = appendAlternative(advice, adviseRetiringSource());

  // A host that was dialled by name may only seem to be down, because its DNS record has changed. Without such hosts, this is empty.
  const failedHosts = [...failed.sourceHosts, ...failed.targetHosts].filter((host) =>
    failed.outcomes.failures.has(host),
  );
  const dnsAlternatives = adviseUnrecordedNames(failedHosts);
  return advise`${advice}${dnsAlternatives}`;
}

function adviseBringingHostsBack({ sourceHosts, outcomes: { failures } }: FailedAccess): Advice {
  const failedNames = [...failures.keys()].map(({ name }) => name);
  const isSourceHostMissing = sourceHosts.some((host) => failures.has(host));
  if (!isSourceHostMissing)
    return advise`Bring ${repair(failedNames, "the hosts")} back and run ${SAME_COMMAND} again.`;
  // After a migration, operators sometimes move the old hosts' IP addresses to the new hosts. If such a new host is down, no host key
  // reveals that the address has moved, so the advice has to mention the addresses.
  return advise`Bring ${repair(failedNames, "the hosts")} back, ${restoreAddresses("each at its own address")},
    and run ${SAME_COMMAND} again.`;
}

/**
 * If the target is up, the source's hosts may have been shut down on purpose. That cannot explain a failed write, because a run that
 * writes has just read the journal on a quorum.
 */
function maySourceBeRetired({ access, targetHosts, outcomes: { results } }: FailedAccess): boolean {
  const isTargetUp = targetHosts.filter((host) => results.has(host)).length > targetHosts.length / 2;
  return access === "read" && isTargetUp;
}

function adviseRetiringSource(): Advice {
  return advise`If they were retired after the migration, set ${moveOption("sourceRetired", true)}
    and ${setting("finalized", true)}, and run ${UP}.`;
}
