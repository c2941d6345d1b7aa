/**
 * Lets a change of a managed ensemble work on its consumers, the declared services that use it. Their drivers know only moves, so
 * the change is presented as a migration: from the members that leave, to the members that stay.
 */
import { listHostNames } from "../../arguments/hosts";
import type { Consumer } from "../../consumers/drivers";
import { sortForRepointing } from "../../consumers/order";
import { migrationFieldsSchema, type MigrationArgs } from "../../migration/inputs/args";
import { withMigrationRuntime } from "../../migration/session/open";
import type { Caller } from "../../migration/session/progress";
import { collectMigrationSecrets } from "../../migration/session/secrets";
import type { Session } from "../../migration/session/session";
import { getEnsembleId } from "../../zookeeper/config/args";
import { selectMembers, type Roster } from "../../zookeeper/steps/install/roster";
import { selectReachable } from "./ensemble-runtime";
import { withEnsembleSession } from "./session";

export interface MemberChange {
  readonly roster: Roster;
  /** The members that the consumers should use. */
  readonly members: readonly string[];
  readonly consumers: readonly Consumer[];
}

/** Takes the ensemble's lock, in a session that also reaches the consumers' hosts. */
export function withConsumerSession(
  change: MemberChange,
  caller: Caller,
  act: (session: Session, args: MigrationArgs) => Promise<void>,
): Promise<void> {
  const args = toMigrationArgs(change);
  const options = { journalHosts: change.members, caller, concealed: collectMigrationSecrets(args) };
  return withMigrationRuntime(args, (opened) =>
    withEnsembleSession({ args: change.roster.args, opened, ...options }, (session) => act(session, args)),
  );
}

export function toMigrationArgs({ roster, members, consumers }: MemberChange): MigrationArgs {
  const reachable = selectReachable(roster);
  const leaving = listHostNames(reachable.hosts).filter(
    (name) => !roster.wanted.includes(name) && !members.includes(name),
  );
  return {
    ...migrationFieldsSchema.omit({ source: true, target: true }).parse({}),
    id: getEnsembleId(reachable),
    source: selectMembers(reachable, leaving),
    target: selectMembers(reachable, members),
    consumers: sortForRepointing(consumers),
  };
}
