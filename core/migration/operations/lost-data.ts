/**
 * Distinguishes an ensemble that has lost its data from one that never had any, before `install.ts` starts its servers.
 */
import { listHostNames } from "../../arguments/hosts";
import { MigrationError, type Problem } from "../../engine/errors";
import { reconstructRuns, type Entry, type JournalStore } from "../../engine/journal";
import { listSteps } from "../../engine/step";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { awaitQuorum } from "../../zookeeper/steps/service/await-quorum";
import {
  checkNoMemberAheadOfLeader,
  findEmptyMajority,
  describeMissingData,
  mayHoldData,
  hasData,
  hasTransactions,
  type MemberData,
} from "../../zookeeper/server/member-data";
import { start } from "../../zookeeper/steps/service/start";
import { findMigrationsOnHosts, type FoundMigration } from "../preflight/found-migrations";
import { ConsentRecord, explainSpentConsents } from "../session/consent";
import { openJournal } from "../session/session";
import type { Consent } from "../state/args";

export interface KnownInstallation {
  /**
   * Whether Pulumi's state has the ensemble as installed. If all hosts were rebuilt, nothing else shows that it once had
   * data.
   * @default false
   */
  readonly wasInstalled?: boolean;
  /** Whether the last successful update had `acceptEmptyMajority`, which rebuilt hosts do not record either. @default false */
  readonly hadConsent?: boolean;
  /** Whether the ensemble is the target of a stack whose source was active at the last update. @default false */
  readonly awaitsMigration?: boolean;
  /** Whether the ensemble is the target of a migration in its stack. @default false */
  readonly isTarget?: boolean;
  /** The `getRestoreId` of the last successful update, which rebuilt hosts do not record. @default none */
  readonly restored?: string;
}

export interface LostData {
  /** One line for each member, such as `zk-new1: has no data`. */
  readonly findings: readonly string[];
  /** The reasons not to start the servers. */
  readonly problems: readonly Problem[];
  /** Whether a majority has lost its data, with or without the user's consent. @default false */
  readonly isMajorityEmpty?: boolean;
}

export const NO_LOST_DATA: LostData = { findings: [], problems: [] };

export function listEnsembleConsents({
  acceptEmptyMajority,
}: Pick<EnsembleArgs, "acceptEmptyMajority">): Consent[] {
  return acceptEmptyMajority ? ["target.acceptEmptyMajority"] : [];
}

export interface ConsentFacts extends Pick<KnownInstallation, "hadConsent"> {
  /**
   * The addresses of the servers that have data now. `acceptEmptyMajority` lapses if a server that had data at its first
   * use is not among them.
   * @default none
   */
  readonly holders?: readonly string[];
}

/** Lists the addresses of the servers that have data. */
export function listDataHolders(runtime: RuntimeContext, members: readonly MemberData[]): string[] {
  return members.filter(mayHoldData).map(({ name }) => runtime.ensemble("target").server(name).address);
}

/** Returns {@link LostData.findings}. Leaves the record of consents alone, so the arguments may be stored ones. */
export async function describeLostData(
  runtime: RuntimeContext,
  members: readonly MemberData[],
  known: KnownInstallation,
): Promise<string[]> {
  const empty = members.filter((member) => !hasData(member));
  if (empty.length === 0 || !(await hasHeldData(runtime, members, known))) return [];
  return empty.map((member) => `${member.name}: ${describeMissingData(member)}`);
}

/** @param members the members whose hosts are reachable */
export async function findLostData(
  runtime: RuntimeContext,
  members: readonly MemberData[],
  known: KnownInstallation & ConsentFacts,
): Promise<LostData> {
  const ensemble = runtime.ensemble("target");
  const findings = await describeLostData(runtime, members, known);
  if (findings.length === 0 && !members.every((member) => hasData(member))) return NO_LOST_DATA;
  const emptyMajority = findEmptyMajority(ensemble, members);
  return {
    isMajorityEmpty: emptyMajority.length > 0,
    findings,
    problems: [
      ...(await applyConsent(runtime, emptyMajority, known)),
      ...checkNoMemberAheadOfLeader(ensemble, members),
    ],
  };
}

/** Drops the problems of an empty majority if the user's consent is not spent, and the loss has not grown since its first use. */
export async function applyConsent(
  runtime: RuntimeContext,
  problems: Problem[],
  { hadConsent, holders = [] }: ConsentFacts,
): Promise<Problem[]> {
  if (problems.length === 0) return [];
  const journal = openEnsembleJournal(runtime);
  const entries = await readEntries(journal);
  if (!entries) return problems;
  const record = new ConsentRecord(journal, entries, {
    presumed: listEnsembleConsents({ acceptEmptyMajority: hadConsent }),
    scoped: "target.acceptEmptyMajority",
  });
  const configured = listEnsembleConsents(runtime.installed());
  await record.forgetRemoved(configured);
  const hasLossGrown = record.scope?.holders.some((address) => !holders.includes(address));
  return !hasLossGrown && configured.some((consent) => !record.spent.includes(consent))
    ? []
    : explainSpentConsents(problems, configured);
}

async function hasHeldData(
  runtime: RuntimeContext,
  members: readonly MemberData[],
  { wasInstalled = false, awaitsMigration, isTarget }: KnownInstallation,
): Promise<boolean> {
  if (members.some(hasTransactions)) return true;
  const args = runtime.installed();
  const runs = reconstructRuns((await readEntries(openEnsembleJournal(runtime))) ?? []);
  const sinceRemoval = runs.slice(runs.findLastIndex(({ plan }) => plan.operation.kind === "remove") + 1);
  const migrations =
    sinceRemoval.length > 0 ? await findMigrationsOnHosts(runtime, listHostNames(args.hosts)) : [];
  if (migrations.some((migration) => hasMovedDataTo(args, migration))) return true;
  // No member has transactions. If a quorum still has its initial snapshots, the ensemble was never used and lost
  // nothing.
  const withFiles = members.filter(({ fileZxid }) => fileZxid !== undefined);
  if (withFiles.length >= runtime.ensemble("target").quorum) return false;
  if (runs.length === 0) return wasInstalled;
  const wasUndone =
    isTarget && migrations.length > 0 && migrations.every(({ history }) => history.isSettledOn("source"));
  if ((awaitsMigration || wasUndone) && members.length === runtime.ensemble("target").servers.length)
    return false;
  return sinceRemoval.some(({ plan, outcome }) => outcome === "done" && start.isIn(plan));
}

/**
 * Whether the migration moved data to these hosts. The hosts may also hold the journal of a migration away from them.
 */
export function hasMovedDataTo({ hosts }: EnsembleArgs, { history }: FoundMigration): boolean {
  const move = history.active === "target" ? history.findLastMoveTo("target") : undefined;
  return (
    move !== undefined &&
    listSteps(move.plan).some(({ kind, host }) => kind === awaitQuorum.kind && host in hosts)
  );
}

/** Whether an update of the ensemble has succeeded with `acceptEmptyMajority` after that ISO time. */
export async function hasAcceptedLossSince(runtime: RuntimeContext, time: string): Promise<boolean> {
  const entries = (await readEntries(openEnsembleJournal(runtime))) ?? [];
  return entries.some((entry) => entry.event === "consents" && entry.spent.length > 0 && entry.at > time);
}

function openEnsembleJournal(runtime: RuntimeContext): JournalStore {
  return openJournal(runtime, listHostNames(runtime.installed().hosts));
}

/**
 * Returns undefined if a majority of the hosts is unreachable. Only a refresh gets that far, and it reports those hosts
 * itself.
 */
async function readEntries(journal: JournalStore): Promise<readonly Entry[] | undefined> {
  try {
    return await journal.read();
  } catch (error) {
    if (error instanceof MigrationError) return undefined;
    throw error;
  }
}
