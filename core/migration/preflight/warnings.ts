/**
 * The warnings of a move's preview, by route. A warning in the arrays must not contain a value that keeps changing,
 * because `up` compares its plan with the reviewed one.
 */
import { movesWholeEnsemble } from "../../engine/route";
import type { Plan } from "../../engine/step";
import { hasExpiringZnodes } from "../../zookeeper/protocol/files/tree-summary";
import { listServersWithExpiryMode } from "../../zookeeper/server/expiry";
import { collectReloadWarnings } from "../../zookeeper/server/port-rule";
import { commit } from "../../zookeeper/steps/cutover/commit";
import {
  formatDeadSessionsWarning,
  keepSessions,
  mayLeaveDeadSessionsOpen,
} from "../../zookeeper/steps/cutover/keep-sessions";
import { freeze } from "../../zookeeper/steps/fence/freeze";
import { collectRebootWarnings } from "../../zookeeper/steps/forwarding/try-forwarding";
import {
  chooseFollower,
  formatUntestedWarning,
  restartFollower,
} from "../../zookeeper/steps/rehearsal/restart-follower";
import { isManaged, type MigrationArgs } from "../state/args";
import { type ReviewedChoices, mayFallBack, type RouteChoice } from "../state/route";
import { findReplicationBlocker } from "./check-live";
import { warnOfConfigManagement } from "./config-management";
import type { ObservedMigration } from "./facts";
import { warnOfUnfilteredTarget } from "./forwarding";
import { warnOfLostMembers } from "./lost-members";
import { warnOfOtherNetwork } from "./quorum-network";
import { warnOfScheduledJobs } from "./scheduled-jobs";
import { warnOfShortSessions } from "./session-timeouts";
import { scanLeaderSnapshot } from "./source-data";
import { warnOfStoredAddresses } from "./stored-addresses";
import { probeTargetPorts } from "./target-ports";

export interface PlannedMigration extends ObservedMigration, RouteChoice {
  readonly plan: Plan;
}

type Warning = (move: PlannedMigration) => readonly string[] | Promise<readonly string[]>;

const WHOLE_ENSEMBLE: readonly Warning[] = [
  ({ instead }) =>
    instead === undefined ? [] : [`by snapshot, with a longer pause than live, because of ${instead}`],
  ({ source }) => warnOfLostMembers(source),
  warnOfSkippedRehearsal,
  ({ source }) => warnOfScheduledJobs(source),
];

const LIVE: readonly Warning[] = [
  (move) => warnOfShortSessions(move.args, move),
  warnOfExpiryAndRollback,
  ({ target }) => collectReloadWarnings(target),
  ({ source }) => collectReloadWarnings(source),
];

const FORWARDING: readonly Warning[] = [({ source }) => collectRebootWarnings(source)];

const EVERY_MOVE: readonly Warning[] = [
  warnOfOtherNetwork,
  ({ settings }) => settings.warnings,
  ({ settings }) => settings.problems.map(({ found }) => `the old servers have ${found}`),
  async (move) => (await probeTargetPorts(move)).untried,
  warnOfUnfilteredTarget,
  ({ source, target }) =>
    source.servers.length === 1 && target.servers.length > 1 ? [SINGLE_HOST_WARNING] : [],
  (move) => warnOfConfigManagement(move.runtime, move, movesWholeEnsemble(move.route)),
];

export async function collectMigrationWarnings(move: PlannedMigration): Promise<string[]> {
  const { route } = move;
  const applicable = [
    ...(movesWholeEnsemble(route) ? WHOLE_ENSEMBLE : []),
    ...(route.strategy === "live" ? LIVE : []),
    ...(route.forwards ? FORWARDING : []),
    ...EVERY_MOVE,
  ];
  // Unlike the checks, the warnings only read, so they can run concurrently.
  return (await Promise.all(applicable.map(async (warn) => warn(move)))).flat();
}

/** Returns the warnings about the content of znodes. They may vary between previews, so `up` does not compare them. */
export async function collectDataWarnings(move: ObservedMigration): Promise<string[]> {
  const scan = movesWholeEnsemble(move.route) ? await scanLeaderSnapshot(move) : undefined;
  return scan ? warnOfStoredAddresses(scan.host, move, scan) : [];
}

/** Returns the warnings that follow from the route and plan of a migration or rollback. Pure. */
export function collectPlanWarnings(
  args: MigrationArgs,
  { route, plan }: Pick<PlannedMigration, "route" | "plan">,
  chosen?: ReviewedChoices,
): string[] {
  return [
    ...warnOfLongFreeze(plan),
    ...(chosen?.forwarding?.warnings ?? []),
    ...(mayFallBack(args, route, chosen) ? [FALLBACK_WARNING] : []),
    ...(keepSessions.findParams(plan)?.lingers ? [formatDeadSessionsWarning("the cutover")] : []),
  ];
}

function warnOfLongFreeze(plan: Plan): string[] {
  if (freeze.findParams(plan)?.leaseSeconds === undefined) return [];
  return [
    commit.findParams(plan)?.isClosed
      ? "an abort after a freeze that is longer than a client's session timeout expires its session"
      : "the destination cannot be closed to clients with a firewall, so the frozen servers cannot thaw by themselves: " +
        "if this machine fails during the pause, writes stay paused until the next pulumi up",
  ];
}

function warnOfSkippedRehearsal({ plan, source, ensemble, clients }: PlannedMigration): string[] {
  if (!restartFollower.isIn(plan)) return [];
  const { obstacle } = chooseFollower(source, ensemble, clients.named);
  return obstacle ? [formatUntestedWarning(obstacle)] : [];
}

async function warnOfExpiryAndRollback(move: ObservedMigration): Promise<string[]> {
  const { route, source } = move;
  const { source: written, acceptForeignClients } = move.args;
  const isExpiring = await mayHaveExpiringZnodes(move);
  const supervisors = isManaged(written) ? [] : Object.values(written.supervisors ?? {});
  const other = isExpiring ? supervisors.find(({ kind }) => kind !== "systemd") : undefined;
  const why =
    findReplicationBlocker(source) ??
    (other && `under ${other.kind}, the old servers would delete containers while replicating`);
  const rollbackKeepsSessions = !why && (acceptForeignClients || route.forwards);
  return [
    ...(isExpiring ? [ROLLING_RESTART_WARNING] : []),
    ...(why ? [`a rollback is by snapshot, with a longer pause, and ends all sessions: ${why}`] : []),
    ...(rollbackKeepsSessions && mayLeaveDeadSessionsOpen(source)
      ? [formatDeadSessionsWarning("a rollback")]
      : []),
  ];
}

async function mayHaveExpiringZnodes(move: ObservedMigration): Promise<boolean> {
  if (move.standby) return (await listServersWithExpiryMode(move.target, "suspended")).length > 0;
  const tree = (await scanLeaderSnapshot(move))?.tree;
  return tree !== undefined && hasExpiringZnodes(tree);
}

const ROLLING_RESTART_WARNING =
  "there are container or TTL znodes: after the move, the new servers are restarted one at a time, with one election";

/** The journal is stored on a majority of all hosts (`journal/quorum.ts`), which a single old host cannot form. */
const SINGLE_HOST_WARNING =
  "a rollback needs hosts of the target too: the single old host is no majority for the journal";

const FALLBACK_WARNING =
  "if live replication fails, the rollback falls back to a snapshot: a longer pause, and all sessions end";
