/** Explains why the journal could not be read or written on a quorum of the hosts, and what the operator can do about it. */
import type { Outcomes } from "../engine/enough";
import { MigrationError, Refusal } from "../engine/errors";
import {
  advise,
  moveOption,
  OR,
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
  const failedHosts = hosts.filter((host) => failures.has(host));
  // The second and third part are alternatives. Each is a whole sentence with a space before it, or empty.
  const advice = advise`${adviseBringingHostsBack(failed)}${adviseRetiringSource(failed)}${adviseUnrecordedNames(failedHosts)}`;
  return new JournalUnavailable(
    "journal-without-majority",
    `cannot ${failed.access} the journal on a majority of ${hostNames.join(", ")}: ${reasons.join("; ")}.`,
    { advice },
  );
}

function adviseBringingHostsBack({ sourceHosts, outcomes: { failures } }: FailedAccess): Advice {
  const failedNames = [...failures.keys()].map(({ name }) => name);
  const theHosts = repair(failedNames, "the hosts");
  const isSourceHostMissing = sourceHosts.some((host) => failures.has(host));
  if (!isSourceHostMissing) return advise`Bring ${theHosts} back and run ${SAME_COMMAND} again.`;
  // A source host's address may have been given to a machine that is down too, and so cannot be recognized as another.
  return advise`Bring ${theHosts} back, ${restoreAddresses("each at its own address")}, and run ${SAME_COMMAND} again.`;
}

/**
 * If the target is up, the source's hosts may have been shut down on purpose. That is offered only for a failed read, because
 * a run that writes has just read the journal on a quorum.
 */
function adviseRetiringSource({ access, targetHosts, outcomes: { results } }: FailedAccess): Advice {
  const isTargetUp = targetHosts.filter((host) => results.has(host)).length > targetHosts.length / 2;
  if (access !== "read" || !isTargetUp) return advise``;
  return advise` ${OR}If they were retired after the migration, set ${moveOption("sourceRetired", true)}
    and ${setting("finalized", true)}, and run ${UP}.`;
}
