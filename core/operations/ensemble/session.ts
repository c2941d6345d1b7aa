/**
 * The only place where a managed ensemble's lock is taken, so that no operation can leave out the check of its owner. The owner is
 * the Pulumi resource that the ensemble's journal names.
 *
 * The check reads each host's own copy of the journal, and not the session's merged journal. A read through the session copies
 * entries to the hosts that lack them, and would spread the entries that a joining host still has from an earlier ensemble.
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
  /**
   * For a removal, which must succeed without touching an ensemble that another resource has taken over. If the merged journal names
   * another owner, this is called instead of `act`, and instead of throwing {@link NotOwner}.
   */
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
  return withSession(options, async (session) => {
    const isCalledByPulumi = Boolean(options.caller.urns?.length);
    if (!isCalledByPulumi) return act(session);

    const foreignInstallations = await readForeignInstallations(args, options);
    if (onOtherOwner) {
      const owner = await session.findOtherOwner("ensemble");
      if (owner) return onOtherOwner(owner);
    }
    const problems = checkOtherInstallations(args, foreignInstallations, options.journalHosts);
    if (problems.length > 0) throw new NotOwner(problems);
    return act(session);
  });
}

/**
 * Lists the ensembles on these hosts that the caller does not own, according to each host's own records. They may include this
 * very ensemble, or only unrelated ensembles on other ports.
 * @throws Refusal unless a quorum of the hosts has answered
 */
async function readForeignInstallations(
  args: WrittenEnsemble,
  { opened, journalHosts, caller }: SessionOptions,
): Promise<OtherInstallation[]> {
  const hosts = journalHosts.map((name) => opened.host(name));
  const { others, failures } = await findOtherInstallations(hosts, { args, caller });
  const hasAnswered = (name: string) => !failures.has(name);
  const hasQuorum = listMissingFromQuorum(journalHosts, hasAnswered).length === 0;
  if (hasQuorum) return others;
  throw new Refusal(
    [...failures].map(([name, failure]) => unobservedProblem(name, "the ensemble's owner", failure)),
  );
}
