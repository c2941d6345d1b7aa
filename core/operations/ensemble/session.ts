/**
 * Two stacks may name the same hosts, and only one of them may change the ensemble there. That is its _owner_, the Pulumi resource
 * that the ensemble's journal names. This is the only place where a managed ensemble's lock is taken, so that no operation can leave
 * out the check of the owner. Under the lock:
 *
 * 1. Read from each host's own copy of the journals which installations there belong to other resources.
 * 2. For a removal only: if another resource has taken the ensemble over, succeed without touching anything.
 * 3. Refuse if one of those other installations is this ensemble, or is in its way, unless `takeOverFrom` names its owner.
 */
import { Refusal } from "../../engine/errors";
import { unobservedProblem } from "../../engine/unknown-answers";
import { listMissingFromQuorum } from "../../journal/quorum";
import { checkOtherInstallations } from "../../migration/ownership/installation-conflicts";
import { findOtherInstallations, type OtherInstallation } from "../../migration/ownership/other-stacks";
import { withSession, type Session, type SessionOptions } from "../../migration/session/session";
import type { WrittenEnsemble } from "../../zookeeper/config/args";

/** Another stack owns the ensemble, or its owner is unknown. */
export class NotOwner extends Refusal {}

interface EnsembleSessionOptions<T> extends SessionOptions {
  readonly args: WrittenEnsemble;
  /** Set by a removal, for step 2. It is called in place of `act`, and supplies the result. */
  readonly onOtherOwner?: (owner: string) => T;
}

/**
 * Takes the lock, checks the owner, and calls `act`.
 * @throws NotOwner in step 3
 * @throws Refusal if the owner cannot be read on a quorum of the hosts
 */
export function withEnsembleSession<T>(
  { args, onOtherOwner, ...options }: EnsembleSessionOptions<T>,
  act: (session: Session) => Promise<T>,
): Promise<T> {
  return withSession(options, async (session) => {
    // Pulumi identifies a resource by its URNs. A caller outside Pulumi has no identity to compare with the owner, and is not checked.
    const isCalledByPulumi = Boolean(options.caller.urns?.length);
    if (!isCalledByPulumi) return act(session);

    // This must come before any read through `session`. Such a read merges the hosts' journals, and copies entries to the hosts that
    // lack them. It would thus spread the entries that a joining host still has from an earlier ensemble with another owner.
    const otherInstallations = await readOtherInstallations(args, options);

    if (onOtherOwner) {
      const otherOwner = await session.findOtherOwner("ensemble");
      if (otherOwner) return onOtherOwner(otherOwner);
    }

    const ownershipProblems = checkOtherInstallations(args, otherInstallations, options.journalHosts);
    if (ownershipProblems.length > 0) throw new NotOwner(ownershipProblems);
    return act(session);
  });
}

/**
 * Lists the ensembles on these hosts that the caller does not own. They may include this very ensemble, or only unrelated ensembles
 * on other ports.
 * @throws Refusal unless a quorum of the hosts has answered
 */
async function readOtherInstallations(
  args: WrittenEnsemble,
  { opened: connections, journalHosts, caller }: SessionOptions,
): Promise<OtherInstallation[]> {
  const hosts = journalHosts.map((name) => connections.host(name));
  const { others, failures } = await findOtherInstallations(hosts, { args, caller });
  const hasAnswered = (name: string) => !failures.has(name);
  const hasQuorum = listMissingFromQuorum(journalHosts, hasAnswered).length === 0;
  if (hasQuorum) return others;
  throw new Refusal(
    [...failures].map(([name, failure]) => unobservedProblem(name, "the ensemble's owner", failure)),
  );
}
