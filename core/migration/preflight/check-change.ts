/** Checks whether the release and the members of a managed ensemble may be changed at this time. Pure. */
import { listHostNames } from "../../arguments/hosts";
import { defineProblem, type Problem } from "../../engine/errors";
import { advise, restore, setting, UP } from "../../engine/remedy";
import type { Hosts } from "../../host/contract";
import { getConfiguredSettings } from "../../zookeeper/config/config-files";
import { hasReleaseTrait } from "../../zookeeper/config/releases";
import { isEnabled } from "../../zookeeper/config/setting-values";
import { isDead, type ServerState } from "../../zookeeper/steps/install/observe";
import type { Roster } from "../../zookeeper/steps/install/roster";
import type { Round } from "../../zookeeper/steps/install/rounds";
import type { FoundMigration } from "./found-migrations";

export interface ChangeFacts {
  readonly roster: Roster;
  readonly servers: readonly ServerState[];
  readonly rounds: readonly Round[];
  /** The hosts of the last successful update, if they are known. */
  readonly previousHosts?: Hosts;
  /** A migration to or from this ensemble that can still be rolled back. */
  readonly migration?: FoundMigration;
  /** Why stopped servers must stay stopped. */
  readonly leftDown?: string;
}

export function checkChange(facts: ChangeFacts): Problem[] {
  const { roster, servers, rounds, previousHosts, migration, leftDown } = facts;
  const { args, wanted } = roster;
  const [added, removed] = [rounds.flatMap((round) => round.added), rounds.flatMap((round) => round.removed)];
  const oldVersion = servers.find(({ replaced }) => replaced)?.replaced?.version;
  if (migration && oldVersion !== undefined)
    return [notFinalizedProblem("version", `${args.version} in place of ${oldVersion}`, migration)];
  if (added.length + removed.length === 0) return [];

  // After an interruption the servers' own lists show only the rest of the change, so Pulumi's state is asked first.
  const sizeBefore = previousHosts
    ? listHostNames(previousHosts).length
    : wanted.length - added.length + removed.length;
  const alive = servers
    .filter((state) => removed.includes(state.name) && !isDead(state))
    .map(({ name }) => name);
  if (migration && sizeBefore !== wanted.length)
    return [notFinalizedProblem("hosts", `${wanted.length} members in place of ${sizeBefore}`, migration)];
  if (migration && alive.length > 0)
    return [
      notFinalizedProblem("hosts", `the replacement of ${alive.join(", ")}, which is running`, migration),
    ];
  const halfDone =
    (migration?.history.pendingMove ?? migration?.history.standby) && "a move or a standby is in progress";
  const obstacle = leftDown ?? halfDone;
  const settings = getConfiguredSettings(args);
  const isAuthorizedByHost =
    isEnabled(settings, "quorum.auth.serverRequireSasl") &&
    settings.get("quorum.auth.kerberos.servicePrincipal")?.includes("/_HOST");
  const tooOld = [args.version, oldVersion ?? []]
    .flat()
    .find((version) => !hasReleaseTrait(version, "rollingChanges"));
  return [
    ...(obstacle ? [membersFixedProblem(obstacle)] : []),
    ...(tooOld === undefined ? [] : [releaseTooOldProblem(tooOld)]),
    ...(isAuthorizedByHost && added.length > 0 ? [newMemberUnauthorizedProblem(added)] : []),
  ];
}

const notFinalizedProblem = defineProblem(
  "change-before-finalize",
  (where: string, change: string, { folder }: FoundMigration) => ({
    where,
    found: `${change}, while the migration in ${folder} is not finalized`,
    expected:
      "the same release and number of members, on which its rollback relies. Only a dead member may be replaced",
    ...advise`Set ${restore(where, "it")} back, run ${UP} with ${setting("finalized", true)}, and then make this change.`,
  }),
);

const membersFixedProblem = defineProblem("members-change-while-stopped", (reason: string) => ({
  where: "hosts",
  found: `other members, for servers that cannot be restarted now: ${reason}`,
  expected: "a serving ensemble that no move is working on",
  ...advise`Set ${restore("hosts")} back. Finish or undo the move first, or destroy an ensemble that holds no data and install it again.`,
}));

const releaseTooOldProblem = defineProblem("members-change-needs-upgrade", (version: string) => ({
  where: "hosts",
  found: `other members, with ZooKeeper ${version}`,
  expected: "3.7.1 or later, because older leaders may stop committing after such a change (ZOOKEEPER-3829)",
  fix: "Upgrade first, and change the members afterwards.",
}));

/** `SaslQuorumServerCallbackHandler` accepts only the hosts of the `server.N` lines that its server started with. */
const newMemberUnauthorizedProblem = defineProblem("new-member-unauthorized", (names: readonly string[]) => ({
  where: "hosts",
  found: `the new ${names.length === 1 ? "member" : "members"} ${names.join(", ")}, in an ensemble that admits only the Kerberos principals of its current hosts`,
  expected: "that a new member can join before the others are restarted",
  fix:
    "In separate updates, set quorum.auth.serverRequireSasl and then quorum.auth.learnerRequireSasl to false in zooCfg, " +
    "change the members, and set both back in the reverse order.",
}));
