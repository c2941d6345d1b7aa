/**
 * Chooses the older data on which a managed ensemble restarts, once `older-data.ts` has found a cause for that. Changes
 * nothing. The causes are:
 * - `restore`: the user has asked for a backup, which is then the data.
 * - `dead majority`: most members are unreachable.
 * - `empty majority`: most members have lost their files.
 * - `interrupted`: an earlier restart on older data has not finished.
 *
 * In the last three cases, the data comes from the _survivors_, the reachable members that still have the ensemble's
 * data. They may lack the last writes, so the restart is refused until `acceptLoss` has the token that the refusal
 * offers.
 */
import { listHostNames } from "../../arguments/hosts";
import { filterConcurrently } from "../../engine/concurrently";
import type { Loss } from "../../engine/consent";
import { defineProblem, Refusal, type Problem } from "../../engine/errors";
import { advise, OR, repair, restore, SAME_COMMAND, UP, type Advice } from "../../engine/remedy";
import { findDataBaseline } from "../../migration/preflight/data/data-baseline";
import { getHostAddress, getRestoreId, type EnsembleArgs } from "../../zookeeper/config/args";
import { hasMajority } from "../../zookeeper/config/members";
import { getEpoch } from "../../zookeeper/protocol/files/zxid-order";
import { listServerFiles } from "../../zookeeper/server/data/data-directory";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { hasEmptiedFiles, type DataBaseline } from "../../zookeeper/server/lineage";
import { hasTransactions, offerEmptyMajority } from "../../zookeeper/server/member-data";
import { mayHostBeUp } from "../../zookeeper/server/probe-without-login";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { unfencedQuorumProblem } from "../../zookeeper/steps/fence/unfenced-quorum";
import type { Voter } from "../../zookeeper/steps/install/installation";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import { selectMembers, type Roster } from "../../zookeeper/steps/install/roster";
import type { OlderData } from "../../zookeeper/steps/older-data/older-data";
import { stageOlderData } from "../../zookeeper/steps/older-data/stage";
import { reviewSurvivors, type ReviewedOlderData } from "../../zookeeper/steps/older-data/survivors";
import { hasMovedDataTo } from "./lost-data";
import {
  buildRestartRound,
  listMemberLists,
  listRestarts,
  readRuns,
  readUnfinishedRuns,
  type EnsembleObservation,
  type RestartCause,
} from "./older-data";
import { reviewBackup } from "./review-backup";

/**
 * @returns undefined if there is no data to restart on: an empty majority has no survivor, or a target has no data yet
 * @throws Refusal without the user's consent, or if the data is not usable
 */
export async function reviewOlderData(
  observation: EnsembleObservation,
  cause: RestartCause,
): Promise<ReviewedOlderData | undefined> {
  await requireLostQuorumOff(observation);
  const restarts = listRestarts(await readRuns(observation.runtime));
  if (cause.kind === "restore") return reviewRestore(observation, cause, restarts);
  return reviewRestartOnSurvivors(observation, cause, restarts);
}

function reviewRestore(
  observation: EnsembleObservation,
  { backup }: Extract<RestartCause, { kind: "restore" }>,
  restarts: readonly OlderData[],
): Promise<ReviewedOlderData | undefined> {
  // Replacing a server's data needs the user's consent. A server that only has this backup, from an interrupted
  // attempt, has nothing to lose, so it is left out.
  const attempts = restarts.filter(({ restores }) => restores === getRestoreId(backup));
  const untouchedServers = observation.servers.filter((server) => !hasUnusedCopy(server, attempts));
  const knownZxids = listKnownZxids(observation, restarts);
  return reviewBackup({ ...observation, servers: untouchedServers }, backup, knownZxids);
}

/**
 * The outcomes are:
 * - A dead majority of a target that has no data yet: nothing is lost, so there is nothing to review or to accept.
 * - Some survivors: their data is used, with the user's consent.
 * - No survivor of an empty majority: the ensemble starts empty, with the user's consent.
 * - No survivor otherwise: refused.
 */
async function reviewRestartOnSurvivors(
  observation: EnsembleObservation,
  cause: Exclude<RestartCause, { kind: "restore" }>,
  restarts: readonly OlderData[],
): Promise<ReviewedOlderData | undefined> {
  const { runtime, roster } = observation;
  const knownZxids = listKnownZxids(observation, restarts);
  const interrupted = cause.kind === "interrupted" ? cause.earlier : undefined;
  const survivors = await findSurvivors(observation, restarts, interrupted);
  if (cause.kind === "dead majority" && (await isAwaitingData(observation))) return undefined;
  const hasSurvivor = survivors.servers.length > 0;
  if (!hasSurvivor && cause.kind !== "empty majority") throw new Refusal([noSurvivorProblem(roster.lost)]);

  const reviewed = hasSurvivor ? await reviewSurvivors(survivors, knownZxids) : undefined;
  const loss = await describeMajorityLoss(observation, reviewed, interrupted);
  if (!runtime.consent.accepts(loss))
    throw new Refusal([toConsentProblem(roster, cause, runtime.consent.offer(loss))]);
  if (!reviewed) return undefined;
  return { ...reviewed, data: { ...reviewed.data, lost: loss.hosts } };
}

/** Lists the zxids that the ensemble may have reached. The restart gets a later epoch than all of them. */
function listKnownZxids(
  observation: EnsembleObservation,
  restarts: readonly OlderData[],
): (bigint | undefined)[] {
  return [
    ...observation.servers.flatMap(({ data }) => [data.fileZxid, data.servingZxid]),
    ...listBaselines(observation).map(({ zxid }) => zxid),
    // The epoch is the upper half of a zxid.
    ...restarts.map(({ epoch }) => BigInt(epoch) << 32n),
  ];
}

function toConsentProblem(roster: Roster, cause: RestartCause, offer: Advice): Problem {
  if (cause.kind === "empty majority") return offerEmptyMajority(cause.problem, offer);
  if (cause.kind === "interrupted")
    return restartUnfinishedProblem(selectMembers(roster.args, roster.wanted), cause.earlier, offer);
  return deadMajorityProblem(roster.lost, offer);
}

/**
 * Describes the loss that the operator is asked to accept. Its token is derived from these fields, so it accepts only
 * this loss.
 * @param reviewed the survivors' data, or undefined if the ensemble would start empty
 * @param interrupted the data of an interrupted restart, if there is one
 */
async function describeMajorityLoss(
  { runtime, roster, installation }: EnsembleObservation,
  reviewed: ReviewedOlderData | undefined,
  interrupted: OlderData | undefined,
): Promise<Loss> {
  const survivingZxid = BigInt(reviewed?.data.zxid ?? 0);
  // If the survivors still have all that an interrupted restart was to use, the loss is the same as then. It is
  // described by that restart's data, so that the token which the operator has already set stays valid.
  const isSameLossAsBefore =
    interrupted !== undefined &&
    isRestartOnSurvivors(interrupted) &&
    survivingZxid >= BigInt(interrupted.zxid);
  const data = isSameLossAsBefore ? interrupted : reviewed?.data;
  const lastChange = (await readRuns(runtime)).findLast(
    ({ plan, outcome }) => plan.operation.kind === "install" && outcome === "done",
  );
  let consequence = `with ${reviewed?.description ?? "an EMPTY tree"}`;
  if (roster.lost.length > 0)
    consequence += `, and you vouch that ${roster.lost.join(", ")} are switched off, and stay off`;
  return {
    kind: "lost-majority",
    continues: "target",
    run: lastChange?.id,
    hosts: [...new Set([...roster.lost, ...(interrupted?.lost ?? [])])],
    zxid: BigInt(data?.zxid ?? 0),
    // Hosts that were all rebuilt have no last change to tell this loss from an earlier one, so Pulumi's state does
    // that.
    evidence: [data?.donors ?? [], lastChange ? undefined : installation.storedTokens],
    outcome: consequence,
  };
}

/** `restores` identifies the backup of a restore. Every other restart uses the data of survivors, which are its `donors`. */
function isRestartOnSurvivors({ restores }: OlderData): boolean {
  return !restores;
}

/** Whether the ensemble is a target that is known to have no data yet, so that nothing is lost with its majority. */
async function isAwaitingData({
  runtime,
  servers,
  situation,
  installation,
}: EnsembleObservation): Promise<boolean> {
  if (!installation.isTarget || situation.state !== "installed") return false;
  if (servers.some(({ data }) => hasTransactions(data))) return false;
  if (installation.awaitsMigration) return true;
  // The ensemble is also empty if it was last removed. A host may still be configured then: the removal misses the new
  // host of an unfinished replacement, which Pulumi's state lacks.
  const lastFinished = (await readRuns(runtime)).findLast(({ outcome }) => outcome === "done");
  return lastFinished?.plan.operation.kind === "remove";
}

/**
 * Refuses if enough of the lost hosts are up to form a quorum of their own. Only SSH fails on such hosts, so their
 * servers may start at any time, and would accept writes beside the restarted ensemble.
 */
async function requireLostQuorumOff({ runtime, roster, servers }: EnsembleObservation): Promise<void> {
  const { hosts, clientPort, electionPort } = roster.args;
  const lost = roster.lost.map((name) => ({ name, address: getHostAddress(hosts, name) }));
  const peers = runtime.ensemble("target").servers;
  // A firewall may admit only clients to the client port, but it must admit the peers to the election port.
  const ports = [clientPort, electionPort];
  const running = await filterConcurrently(lost, (member) => mayHostBeUp(member, peers, ports));
  const isUp = (voter: Voter) => running.some(({ address }) => address === voter.address);
  if (listMemberLists(roster.args, servers).some((voters) => hasMajority(voters, isUp)))
    throw new Refusal([unfencedQuorumProblem(running.map(({ name }) => name))]);
}

/**
 * Selects the servers whose files descend from the ensemble's data. That excludes new hosts, and members that have
 * started empty since a move.
 * @param interrupted an interrupted restart. It may have rewritten the lists of members, so its record of them is used
 */
async function findSurvivors(
  observation: EnsembleObservation,
  restarts: readonly OlderData[],
  interrupted: OlderData | undefined,
): Promise<Ensemble> {
  const { runtime, roster, servers } = observation;
  const { added } = buildRestartRound(roster, servers);
  const joinedAddresses = await listJoinedAddresses(runtime);
  const wasMember = (name: string) => {
    if (interrupted && isRestartOnSurvivors(interrupted)) return interrupted.donors.includes(name);
    return !added.includes(name) || joinedAddresses.includes(getHostAddress(roster.args.hosts, name));
  };
  const survivors = await filterConcurrently(servers, async (server) => {
    if (hasUnusedCopy(server, restarts)) return true;
    if (!wasMember(server.name) || !hasTransactions(server.data)) return false;
    return hasMigratedData(observation, server);
  });
  return runtime.ensemble("target").selectServers(survivors.map(({ name }) => name));
}

/**
 * Lists the members of the changes that were interrupted. A host that such a change has added may have the newest data,
 * even if only the lost members list it as a voter.
 */
async function listJoinedAddresses(runtime: RuntimeContext): Promise<string[]> {
  const addresses: string[] = [];
  for (const { plan } of await readUnfinishedRuns(runtime)) {
    if (plan.operation.kind !== "install" || stageOlderData.isIn(plan)) continue;
    addresses.push(...(plan.operation.members ?? []));
  }
  return addresses;
}

/** Whether the server's files descend from the data of every migration to this ensemble. */
async function hasMigratedData(
  observation: EnsembleObservation,
  { name, data }: ServerState,
): Promise<boolean> {
  const { fileZxid = 0n } = data;
  const files = await listServerFiles(observation.runtime.host(name), observation.roster.args);
  return listBaselines(observation).every(
    (baseline) => fileZxid >= (baseline.seed?.zxid ?? 0n) && !hasEmptiedFiles(files, fileZxid, baseline),
  );
}

/** Whether the server has the data of one of these restarts, and has not served since, which begins another epoch. */
function hasUnusedCopy({ data }: ServerState, restarts: readonly OlderData[]): boolean {
  return restarts.some(({ epoch }) => getEpoch(data.fileZxid ?? 0n) === BigInt(epoch));
}

/** Lists what each migration to this ensemble has recorded about the data that it brought. */
function listBaselines({ roster, migrations }: EnsembleObservation): DataBaseline[] {
  return migrations
    .filter((migration) => hasMovedDataTo(roster.args, migration))
    .map(({ history }) => findDataBaseline(history, "target"));
}

const deadMajorityProblem = defineProblem("dead-majority", (lost: readonly string[], offer: Advice) => ({
  where: lost.join(", "),
  message:
    "these members are unreachable, and the others are too few for a quorum. " +
    "The last acknowledged writes may exist only on the unreachable members.",
  ...advise`Undo your change to ${restore("hosts")}, bring ${repair(lost, "one of these members")} back, and run ${SAME_COMMAND} again. ${OR}If they are gone
      for good, you can restart the ensemble without them, and lose any writes that only they have. ${offer}`,
}));

const noSurvivorProblem = defineProblem("no-surviving-data", (lost: readonly string[]) => ({
  where: lost.join(", ") || "hosts",
  message: "no reachable member has the ensemble's data.",
  ...advise`Bring ${repair(lost, "a member with data")} back, and run ${SAME_COMMAND} again. ${OR}Or restore a backup with restoreFrom.`,
}));

export const restartUnfinishedProblem = defineProblem(
  "older-data-unfinished",
  ({ hosts }: EnsembleArgs, { restores }: OlderData, offer: Advice) => ({
    where: listHostNames(hosts).join(", "),
    message:
      `an interrupted ${restores ? "restore" : "recovery from a lost majority"} has stopped and disabled these servers, ` +
      "and the setting that asked for it (restoreFrom or acceptLoss) is gone.",
    ...advise`${restores ? advise`Put ${restore("restoreFrom")} back, and run ${UP}. ${OR}Or finish` : "Finish"} the interrupted operation with the data that is left. ${offer}`,
  }),
);
