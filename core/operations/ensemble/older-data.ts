/**
 * Decides whether all members of a managed ensemble must restart together on older data, and so lose writes. That happens for a
 * backup (`restoreFrom`), and when a majority is lost, so that only the files of the survivors are left. Changes nothing.
 *
 * `review-older-data.ts` then chooses the data, and `zookeeper/steps/older-data/` has the mechanism: it disables the servers,
 * stages the data under a new epoch, activates it, and starts them. A quorum with logs of that epoch may therefore have served.
 */
import { listHostNames } from "../../arguments/hosts";
import { askEach, RETHROW_FAILED, selectConfirmed } from "../../engine/ask";
import { defineProblem, Refusal, type Problem } from "../../engine/errors";
import { reconstructRuns, type Run } from "../../engine/journal";
import { advise, unset, UP } from "../../engine/remedy";
import type { FoundMigration } from "../../migration/ownership/found-migrations";
import { readJournal } from "../../migration/session/locked-journal";
import { checkOperation } from "../../migration/state/allowed-operations";
import { restoreDuringMigration } from "../../migration/state/operation-refusals";
import type { Situation } from "../../migration/state/situation";
import {
  getHostAddress,
  getRestoreId,
  type EnsembleArgs,
  type RestoreFrom,
} from "../../zookeeper/config/args";
import { getMajoritySize } from "../../zookeeper/config/members";
import { parseFileZxid } from "../../zookeeper/protocol/files/file-name";
import { getEpoch } from "../../zookeeper/protocol/files/zxid-order";
import { listServerFiles } from "../../zookeeper/server/data/data-directory";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { configure } from "../../zookeeper/steps/install/configure";
import { retire } from "../../zookeeper/steps/install/member-steps";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import { isMajorityLost, selectAuthoritative, type Roster } from "../../zookeeper/steps/install/roster";
import type { Round } from "../../zookeeper/steps/install/rounds";
import { exchangeOlderData } from "../../zookeeper/steps/older-data/exchange";
import type { OlderData } from "../../zookeeper/steps/older-data/older-data";
import { stageOlderData } from "../../zookeeper/steps/older-data/stage";
import type { KnownInstallation } from "./lost-data";

export interface EnsembleObservation {
  readonly runtime: RuntimeContext;
  /** The hosts that stay, join or leave. */
  readonly roster: Roster;
  /** The reachable hosts of the roster. */
  readonly servers: readonly ServerState[];
  /** The migrations whose journals are on the hosts. */
  readonly migrations: readonly FoundMigration[];
  readonly situation: Situation;
  /** What Pulumi's state says about the ensemble. */
  readonly installation: KnownInstallation;
}

/** Why all members must restart together. An empty majority is only found later, by `findLostData`. */
export type RestartCause =
  | { readonly kind: "restore"; readonly backup: RestoreFrom }
  | { readonly kind: "interrupted"; readonly earlier: OlderData }
  | { readonly kind: "dead majority" }
  | { readonly kind: "empty majority"; readonly problem: Problem };

/**
 * Returns the first cause that applies: a backup that is not restored yet, an interrupted restart that must be finished, or a
 * majority whose hosts are lost.
 * @throws Refusal if a restore is requested in a state that does not allow it
 */
export async function findRestartCause(observation: EnsembleObservation): Promise<RestartCause | undefined> {
  const { runtime, roster, servers } = observation;
  const backup = roster.args.restoreFrom;
  if (backup && !(await wasBackupRestored(observation, backup))) {
    requireRestoreAllowed(observation);
    return { kind: "restore", backup };
  }
  const members = runtime.ensemble("target").selectServers(roster.wanted);
  const interrupted = await findInterruptedRestart(runtime, members, observation);
  if (interrupted?.mustFinish) return { kind: "interrupted", earlier: interrupted.data };
  const isLost = ({ address }: { readonly address: string }) =>
    roster.lost.some((name) => getHostAddress(roster.args.hosts, name) === address);
  return isMajorityLost(listMemberLists(roster.args, servers), isLost)
    ? { kind: "dead majority" }
    : undefined;
}

/** The table of operations allows a restore in the state `installed`, but a target in that state awaits its migration's data. */
function requireRestoreAllowed({ situation, installation }: EnsembleObservation): void {
  const awaitsMigration = installation.isTarget && situation.state === "installed";
  if (awaitsMigration) throw new Refusal([restoreDuringMigration(situation)]);
  const problems = checkOperation(situation, { operation: "restore a backup" });
  if (problems.length > 0) throw new Refusal(problems);
}

/** The one round in which the wanted members restart. No list of members is in use meanwhile, so any change is safe. */
export function buildRestartRound({ args, wanted }: Roster, servers: readonly ServerState[]): Round {
  const listed = listMemberLists(args, servers).flat();
  const isListed = (name: string) =>
    listed.some(({ address }) => address === getHostAddress(args.hosts, name));
  return {
    members: wanted,
    live: wanted,
    added: listed.length > 0 ? wanted.filter((name) => !isListed(name)) : [],
    removed: listHostNames(args.hosts).filter((name) => !wanted.includes(name)),
  };
}

/** Returns the lists of voters that the servers are configured with, as far as those lists are authoritative. */
export function listMemberLists({ hosts }: EnsembleArgs, servers: readonly ServerState[]) {
  const sightings = servers.map(({ name, voters = [], mode }) => ({
    address: getHostAddress(hosts, name),
    voters,
    isRunning: mode !== "down",
  }));
  return selectAuthoritative(sightings).map(({ voters }) => voters);
}

/**
 * Finds a restart on older data that has disabled the servers, but has not given a quorum of them the data. Once a
 * quorum has the data, it may have served, and an ordinary repair starts it.
 *
 * @returns `mustFinish` if data or members may have changed. Otherwise the servers can also start as they are
 */
export async function findInterruptedRestart(
  runtime: RuntimeContext,
  ensemble: Ensemble,
  { situation, installation }: Pick<EnsembleObservation, "situation" | "installation">,
): Promise<{ readonly data: OlderData; readonly mustFinish: boolean } | undefined> {
  // The ensemble should be serving only in these states. If its servers are disabled in any other, a move has done
  // that.
  const servingStates = installation.isTarget
    ? ["migrated", "finalized"]
    : ["installed", "migrated", "finalized"];
  if (!servingStates.includes(situation.state)) return undefined;
  if (!(await isQuorumDisabled(ensemble))) return undefined;

  const attempts = (await readUnfinishedRuns(runtime)).filter(({ plan }) => stageOlderData.isIn(plan));
  const data = listRestarts(attempts).at(-1);
  if (!data || (await hasQuorumInEpoch(runtime, data))) return undefined;
  const changingKinds = [retire.kind, configure.kind, exchangeOlderData.kind];
  const begunSteps = attempts.flatMap((attempt) => attempt.begunSteps);
  return { data, mustFinish: begunSteps.some(({ kind }) => changingKinds.includes(kind)) };
}

/** Lists the older data that each of these runs has planned to restart on. */
export function listRestarts(runs: readonly Run[]) {
  return runs.map(({ plan }) => stageOlderData.findParams(plan)).filter((params) => params !== undefined);
}

/**
 * Whether too many servers are disabled for the rest to form a quorum. A single disabled server has merely missed a
 * move.
 */
export async function isQuorumDisabled({ servers, quorum }: Ensemble): Promise<boolean> {
  const answers = await askEach(servers, (server) => server.isDisabled(), RETHROW_FAILED);
  const disabled = selectConfirmed(answers);
  return servers.length - disabled.length < quorum;
}

/**
 * Whether this backup has been restored before. The journal on the hosts decides, and Pulumi's state only if the hosts were
 * rebuilt. A preview gets the stored inputs, which also name the backup of an update that has failed.
 */
async function wasBackupRestored(
  { runtime, installation }: EnsembleObservation,
  backup: RestoreFrom,
): Promise<boolean> {
  const id = getRestoreId(backup);
  const runs = await readRuns(runtime);
  // Rebuilt hosts have lost the journal, and with it the run that installed them.
  const hasJournal = runs.some(({ plan }) => plan.operation.kind === "install");
  if (!hasJournal) return installation.restored === id;
  for (const run of runs) if (await hasRunRestored(runtime, run, id)) return true;
  return false;
}

/** Whether the run records the restore, has finished it, or has got far enough for a quorum to have served the backup. */
async function hasRunRestored(
  runtime: RuntimeContext,
  { plan, outcome, begunSteps }: Run,
  restoreId: string,
): Promise<boolean> {
  if (plan.operation.kind === "install" && plan.operation.restored === restoreId) return true;
  const restart = stageOlderData.findParams(plan);
  if (restart?.restores !== restoreId) return false;
  // Unless this run has begun to put the backup in place, a quorum in its epoch is the work of a later restart.
  if (!begunSteps.some(({ kind }) => kind === exchangeOlderData.kind)) return false;
  return outcome === "done" || hasQuorumInEpoch(runtime, restart);
}

/**
 * Whether a quorum has logs of a restart's epoch, and so may have served since. The size of the quorum follows from the
 * members of that restart, because `hosts` may have changed since.
 */
async function hasQuorumInEpoch(
  runtime: RuntimeContext,
  { epoch, servers }: { readonly epoch: number; readonly servers: readonly string[] },
): Promise<boolean> {
  const target = runtime.ensemble("target");
  const hasEpoch = await askEach(
    target.servers,
    async ({ host }) =>
      (await listServerFiles(host, target)).logs.some(({ name }) => getEpoch(parseFileZxid(name)) >= epoch),
    RETHROW_FAILED,
  );
  return selectConfirmed(hasEpoch).length >= getMajoritySize(servers.length);
}

export async function readRuns(runtime: RuntimeContext): Promise<Run[]> {
  return reconstructRuns(await readJournal(runtime, runtime.hostNames));
}

/** Reads the runs since the last one that has ended. Maintenance does not count. */
export async function readUnfinishedRuns(runtime: RuntimeContext): Promise<Run[]> {
  const runs = (await readRuns(runtime)).filter(({ plan }) => plan.operation.kind !== "maintenance");
  return runs.slice(runs.findLastIndex(({ outcome }) => outcome) + 1);
}

export const restoreWhileStoppedProblem = defineProblem("restore-while-stopped", (reason: string) => ({
  where: "restoreFrom",
  message: `a backup cannot be restored on servers that must stay stopped: ${reason}.`,
  ...advise`Remove ${unset("restoreFrom")}, and run ${UP}. Restore the backup in the stack of the ensemble that serves.`,
}));
