/**
 * Repoints the consumers of a managed ensemble when its members change, so that they _follow_ the members.
 *
 * The consumers' drivers know only migrations. So `consumer-session.ts` presents the change as a migration whose source is the
 * members that leave, and whose target is the members to use. The drivers then plan the same rolling repointing as after a live
 * move, although no data is copied.
 */
import { listHostNames } from "../../arguments/hosts";
import { diffConfigFiles } from "../../consumers/config-files";
import type { ConsumerMove } from "../../consumers/driver";
import { getConsumerDeclaration, getConsumerDriver, type Consumer } from "../../consumers/drivers";
import { requireNoProblems } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import type { Route } from "../../engine/route";
import type { Plan } from "../../engine/step";
import {
  buildConsumerMove,
  checkConsumer,
  listConsumerEndpoints,
  observeConsumer,
} from "../../migration/declared-consumers";
import type { MigrationArgs } from "../../migration/inputs/args";
import { listHostFaults } from "../../migration/preflight/hosts/host-faults";
import { withMigrationRuntime } from "../../migration/session/open";
import type { Caller } from "../../migration/session/progress";
import { readHistory, type History } from "../../migration/state/history";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { Roster } from "../../zookeeper/steps/install/roster";
import { toMigrationArgs, withConsumerSession, type MemberChange } from "./consumer-session";
import { checkUsesEnsemble } from "./consumer-uses-ensemble";

export interface RepointingReview {
  readonly plan: Plan;
  /** Unified diffs, by host and path. */
  readonly diffs: Readonly<Record<string, readonly string[]>>;
}

/** The route for which the drivers plan a rolling repointing. */
const ROLLING_ROUTE: Route = { to: "target", strategy: "live", forwards: false };

/** Leaves a consumer alone if its files already name these members, unless its last repointing was interrupted. */
export async function followMembers(change: MemberChange, caller: Caller): Promise<void> {
  if (change.consumers.length === 0) return;
  await withConsumerSession(change, caller, async (session, args) => {
    for (const consumer of args.consumers) {
      const interruptedHosts = listInterruptedHosts(consumer, await session.runs());
      const context = { runtime: session.runtime, args, roster: change.roster };
      const { plan } = await planFollowing(context, consumer, interruptedHosts);
      if (plan.stages.length > 0) await session.run(plan);
    }
  });
}

/**
 * For the preview, which compares only the files and does not look for an interrupted repointing. Changes nothing.
 * @throws Refusal if a consumer cannot be repointed
 */
export function reviewFollowingMembers(change: MemberChange): Promise<RepointingReview[]> {
  const args = toMigrationArgs(change);
  return withMigrationRuntime(args, (runtime) => {
    const context = { runtime, args, roster: change.roster };
    return Promise.all(args.consumers.map((consumer) => planFollowing(context, consumer, [])));
  });
}

/** Lists the faults that may keep a consumer from reconnecting. Changes nothing. */
export function listFollowingFaults(change: MemberChange): Promise<string[]> {
  const args = toMigrationArgs(change);
  return withMigrationRuntime(args, (runtime) =>
    listHostFaults(runtime.ensemble("target"), {
      clients: listConsumerEndpoints({ runtime, args }, "target"),
    }),
  );
}

/** Lists the hosts on which an interrupted repointing has begun a step. It may have edited a file that no server has loaded yet. */
function listInterruptedHosts(consumer: Consumer, runs: readonly Run[]): string[] {
  const lastRepointing = readHistory(runs).findLastRepointing(consumer.name);
  if (!lastRepointing || lastRepointing.outcome) return [];
  return lastRepointing.begunSteps.map(({ host }) => host);
}

interface FollowingContext {
  readonly runtime: RuntimeContext;
  readonly args: MigrationArgs;
  readonly roster: Roster;
}

/**
 * Plans the repointing of one consumer. The plan has no stages if none of its hosts needs repointing.
 * @throws Refusal
 */
async function planFollowing(
  { runtime, args, roster }: FollowingContext,
  consumer: Consumer,
  interruptedHosts: readonly string[],
): Promise<RepointingReview> {
  const operation = { kind: "repoint", consumer: consumer.name, to: "target" } as const;
  const observed = await observeConsumer(
    { runtime, args, history: createHistoryOfSettledConsumers() },
    consumer,
    operation,
  );
  const move = buildConsumerMove(args, observed, ROLLING_ROUTE);
  const diffs = diffConfigFiles(move.files, move);
  const hosts = listHostNames(getConsumerDeclaration(consumer).hosts);
  const staleHosts = hosts.filter((host) => interruptedHosts.includes(host) || hasStaleFile(move, host));

  // Ill health is no reason to refuse, because a consumer that is not repointed would be left with servers that are gone.
  const driverProblems = checkConsumer({ ...move, staleHosts }, { purpose: "rescue" });
  requireNoProblems([...driverProblems, ...(await checkUsesEnsemble(runtime, roster, move))]);

  const stages =
    staleHosts.length > 0 ? getConsumerDriver(consumer).planRepoint({ ...move, staleHosts }) : [];
  const title = `repoint ${consumer.name} to ${move.to.connectString}`;
  return { plan: { title, operation, stages }, diffs };
}

/**
 * A driver reads from a migration's history which side its consumer works on. There is no migration here, so the driver gets a
 * history without runs, in which every consumer already works on this ensemble, the target.
 */
function createHistoryOfSettledConsumers(): History {
  return { ...readHistory([]), getPlacement: () => ({ on: "target" }) };
}

/** Whether a configuration file on the host names other servers than the members to use. */
function hasStaleFile(move: ConsumerMove, hostName: string): boolean {
  const hostFiles = move.files?.filter(({ host }) => host === hostName);
  return Object.keys(diffConfigFiles(hostFiles, move)).length > 0;
}
