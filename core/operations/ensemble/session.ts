/** The only place where a managed ensemble's lock is taken, so that no operation can leave out the check of its owner. */
import { unobservedProblem } from "../../engine/ask";
import { Refusal } from "../../engine/errors";
import { listMissingFromQuorum } from "../../journal/quorum";
import { checkOtherInstallations } from "../../migration/ownership/installation-conflicts";
import { findOtherInstallations } from "../../migration/ownership/other-stacks";
import { withSession, type Session, type SessionOptions } from "../../migration/session/session";
import type { WrittenEnsemble } from "../../zookeeper/config/args";

/** Another stack owns the ensemble, or its owner is unknown. */
export class NotOwner extends Refusal {}

interface EnsembleSessionOptions<T> extends SessionOptions {
  readonly args: WrittenEnsemble;
  /** Replaces the work and the refusal if the journal names another owner. */
  readonly onOtherOwner?: (owner: string) => T;
}

/**
 * Like `withSession`. A caller outside Pulumi has no identity, and is not checked.
 * @throws NotOwner unless the ensemble is the caller's, is not installed, or `takeOverFrom` names its owner
 * @throws Refusal if the owner cannot be read on a quorum of the hosts
 */
export function withEnsembleSession<T>(
  { args, onOtherOwner, ...options }: EnsembleSessionOptions<T>,
  act: (session: Session) => Promise<T>,
): Promise<T> {
  const { opened, journalHosts, caller } = options;
  return withSession(options, async (session) => {
    const isCalledByPulumi = Boolean(caller.urns?.length);
    if (!isCalledByPulumi) return act(session);
    // The owners are checked before the session reads the journal. That read copies entries to the hosts that lack
    // them, and would spread the entries that a joining host still has from an earlier ensemble.
    const hosts = journalHosts.map((name) => opened.host(name));
    const { others, failures } = await findOtherInstallations(hosts, { args, caller });
    const hasAnswered = (name: string) => !failures.has(name);
    const lacksQuorum = listMissingFromQuorum(journalHosts, hasAnswered).length > 0;
    if (lacksQuorum)
      throw new Refusal(
        [...failures].map(([name, failure]) => unobservedProblem(name, "the ensemble's owner", failure)),
      );

    const owner = onOtherOwner && (await session.findOtherOwner("ensemble"));
    if (owner) return onOtherOwner(owner);

    const problems = checkOtherInstallations(args, others, journalHosts);
    if (problems.length > 0) throw new NotOwner(problems);
    return act(session);
  });
}
