/**
 * Distinguishes an ensemble that has lost its data from one that never had any, before `install.ts` starts its servers.
 */
import { listHostNames } from "../../arguments/hosts";
import { MigrationError, type Problem } from "../../engine/errors";
import { reconstructRuns, type Run } from "../../engine/journal";
import { listSteps } from "../../engine/step";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { awaitQuorum } from "../../zookeeper/steps/service/await-quorum";
import {
  checkNoMemberAheadOfLeader,
  checkMajorityHasData,
  describeMissingData,
  hasData,
  hasTransactions,
  type MemberData,
} from "../../zookeeper/server/member-data";
import { start } from "../../zookeeper/steps/service/start";
import { findMigrationsOnHosts, type FoundMigration } from "../preflight/found-migrations";
import { readJournal } from "../session/session";

export interface KnownInstallation {
  /**
   * Whether Pulumi's state has the ensemble as installed. If all hosts were rebuilt, nothing else shows that it once had
   * data.
   * @default false
   */
  readonly wasInstalled?: boolean;
}

export interface LostData {
  /** One line for each member, such as `zk-new1: has no data`. */
  readonly findings: readonly string[];
  /** The reasons not to start the servers. */
  readonly problems: readonly Problem[];
}

export const NO_LOST_DATA: LostData = { findings: [], problems: [] };

/** @param members the members whose hosts are reachable */
export async function findLostData(
  runtime: RuntimeContext,
  members: readonly MemberData[],
  { wasInstalled = false }: KnownInstallation,
): Promise<LostData> {
  const ensemble = runtime.ensemble("target");
  const empty = members.filter((member) => !hasData(member));
  if (empty.length > 0 && !(await hasHeldData(runtime, members, wasInstalled))) return NO_LOST_DATA;
  return {
    findings: empty.map((member) => `${member.name}: ${describeMissingData(member)}`),
    problems: [...checkMajorityHasData(ensemble, members), ...checkNoMemberAheadOfLeader(ensemble, members)],
  };
}

async function hasHeldData(
  runtime: RuntimeContext,
  members: readonly MemberData[],
  wasInstalled: boolean,
): Promise<boolean> {
  if (members.some(hasTransactions)) return true;
  const args = runtime.installed();
  const runs = await readRuns(runtime, args);
  const sinceRemoval = runs.slice(runs.findLastIndex(({ plan }) => plan.operation.kind === "remove") + 1);
  const migrations =
    sinceRemoval.length > 0 ? await findMigrationsOnHosts(runtime, listHostNames(args.hosts)) : [];
  if (migrations.some((migration) => hasMovedDataTo(args, migration))) return true;
  // No member has transactions. If a quorum still has its initial snapshots, the ensemble was never used and lost
  // nothing.
  const withFiles = members.filter(({ fileZxid }) => fileZxid !== undefined);
  if (withFiles.length >= runtime.ensemble("target").quorum) return false;
  if (runs.length === 0) return wasInstalled;
  return sinceRemoval.some(({ plan, outcome }) => outcome === "done" && start.isIn(plan));
}

/**
 * Whether the migration moved data to these hosts. The hosts may also hold the journal of a migration away from them.
 */
function hasMovedDataTo({ hosts }: EnsembleArgs, { history }: FoundMigration): boolean {
  const move = history.active === "target" ? history.findLastMoveTo("target") : undefined;
  return (
    move !== undefined &&
    listSteps(move.plan).some(({ kind, host }) => kind === awaitQuorum.kind && host in hosts)
  );
}

/**
 * Returns no runs if a majority of the hosts is unreachable. Only a refresh gets that far, and it reports those hosts
 * itself.
 */
async function readRuns(runtime: RuntimeContext, args: EnsembleArgs): Promise<Run[]> {
  try {
    return reconstructRuns(await readJournal(runtime, listHostNames(args.hosts)));
  } catch (error) {
    if (error instanceof MigrationError) return [];
    throw error;
  }
}
