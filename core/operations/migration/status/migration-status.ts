/**
 * `pulumi-zookeeper status` for a migration, which changes nothing and takes no lock. Pulumi's state has `finalized: true` only once
 * finalizing has succeeded, so that argument is taken as a fact, and the old hosts, which may be gone by then, are not contacted.
 */
import { listHostNames } from "../../../arguments/hosts";
import { getConsumerDriver, type Consumer } from "../../../consumers/drivers";
import { askEach, selectConfirmed } from "../../../engine/ask";
import { gatherInOrder, MAX_LISTED_HOSTS, type Problem } from "../../../engine/errors";
import type { ActiveSide } from "../../../engine/operation";
import { advise, UP } from "../../../engine/remedy";
import type { Pause } from "../../../engine/timeline";
import type { MigrationArgs } from "../../../migration/inputs/args";
import { withShortConnectTimeouts } from "../../../migration/inputs/hosts";
import { findClaimingMove, observeClaims } from "../../../migration/ownership/claims";
import { listForwardedClients } from "../../../migration/preflight/forwarding/forwarded-clients";
import { describeBlockingNames, listMovedNames } from "../../../migration/preflight/network/moved-addresses";
import { requireMovesJournaled } from "../../../migration/prepare/missing-journal";
import { planConsumerRebuilds } from "../../../migration/prepare/older-data";
import {
  findLockHolder,
  groupJournalHosts,
  type LocalCommandOptions,
} from "../../../migration/session/lock-holder";
import { withMigrationRuntime } from "../../../migration/session/open";
import { readJournal, readMigrationHistory, toHistory } from "../../../migration/session/read-journal";
import {
  listUnsettledConsumers,
  readRecordedState,
  type MigrationContext,
} from "../../../migration/state/context";
import { findServingSide, type History } from "../../../migration/state/history";
import { isRepointed } from "../../../migration/state/state-table";
import { formatUnfinishedMove } from "../../../migration/state/write-pause";
import {
  formatModes,
  verifyMigration,
  type Verification,
} from "../../../migration/verification/verification";
import { listPauses, listStoppedJobs } from "../../../report/pauses";
import { findLastFinishedGroup, findMoveRun } from "../../../report/run-groups";
import { isManaged } from "../../../zookeeper/config/target";
import { BUILT_IN_ZNODE_COUNT } from "../../../zookeeper/observation/check-unused";
import { observeServer } from "../../../zookeeper/observation/client-access";
import {
  combineServing,
  createFinding,
  toFinding,
  verifyServing,
  type Finding,
  type Serving,
} from "../../../zookeeper/observation/verify-serving";
import { isExpiryDelayed, readZnodeExpiryMode } from "../../../zookeeper/server/expiry";
import type { RuntimeContext } from "../../../zookeeper/steps/definition/runtime";
import {
  CONSUMERS_HELD,
  describeFormerMembers,
  observeEnsembleStatus,
  observeKeptCopies,
} from "../../ensemble/status/status";
import { readConsumerDrift } from "../../repoint/consumer-drift";
import { findWorstLevel, type MigrationStatus, type ServersStatus } from "./result";
import { checkRollbackFully, checkRollbackReadOnly } from "./rollback";
import { observeRunning } from "./running";
import { observeStandby } from "./standby";
import { isQuorumPinned, observeWritePause } from "./write-pause";

interface StatusOptions extends LocalCommandOptions {
  /** Runs every check of a rollback, including its trials on the hosts. @default false */
  readonly checksRollback?: boolean;
}

/** While another process is changing the hosts, reports that run instead of the details, which keep changing. */
export function observeStatus(args: MigrationArgs, options: StatusOptions = {}): Promise<MigrationStatus> {
  return withMigrationRuntime(args, async (runtime) => {
    const journalHosts = groupJournalHosts({ runtime, args });
    const [context, lock] = await Promise.all([
      readContext(runtime, args),
      findLockHolder(journalHosts, options),
    ]);
    // An operator's command always counts as changing the hosts. A recovery or a standby counts only while a move is half done, because
    // a standby holds the lock for days, and affects clients only while its rehearsal restarts a follower.
    if (lock && (lock.rank === "command" || context.history.pendingMove))
      return observeRunning(context, lock, options);

    await requireMovesJournaled(context);
    const status = await observeAtRest(context, options);
    if (status.level === "ok") return status;

    // The findings may be the work of a command that has begun meanwhile. The journal was read before that, so only the lock can tell.
    const laterLock = await findLockHolder(journalHosts, options);
    if (laterLock?.rank !== "command") return status;
    return observeRunning(await readContext(runtime, args), laterLock, options);
  });
}

/** The preview of a migration with nothing to do shows this part too. */
export async function observeServersStatus(context: MigrationContext): Promise<ServersStatus> {
  const { runtime, args } = context;
  const [verification, forwarding, standbyStatus, formerMemberFindings, hostNameFindings] = await Promise.all(
    [
      verifyMigration(context),
      observeForwarding(context),
      observeStandby(context),
      isManaged(args.target) ? describeFormerMembers(runtime.ensemble("target"), args.target) : [],
      describeBlockingNames(context),
    ],
  );
  const serverFindings = await omitFindingsOfPinnedQuorum(context, verification);
  const movedNames = listMovedNames(args);

  return {
    serving: verification.serving,
    servers: verification.servers,
    forwarded: forwarding.clients,
    ...(movedNames.length > 0 && { movedNames }),
    ...(standbyStatus.standby && { standby: standbyStatus.standby }),
    findings: [
      ...serverFindings,
      ...standbyStatus.findings,
      ...formerMemberFindings,
      ...hostNameFindings,
      ...forwarding.findings,
    ],
  };
}

/** The status if the journal cannot be read: only what the servers answer. */
export function observeWithoutJournal(
  args: MigrationArgs,
): Promise<Pick<MigrationStatus, "serving" | "servers">> {
  return withMigrationRuntime(withShortConnectTimeouts(args), async (runtime) => {
    // Only the journal could tell whether one side forwards its addresses to the other, so that is assumed.
    if (!args.finalized) runtime.expectForwarding();
    const sides = await Promise.all(listContactedSides(args).map((side) => observeSide(runtime, side)));
    return {
      serving: combineServing(...sides.map(({ serving }) => serving)),
      servers: Object.fromEntries(sides.map(({ side, servers }) => [side, formatModes(servers)])),
    };
  });
}

/** Reads the journal from the target's hosts only. The caller knows that the migration is finalized, whatever those copies say. */
export async function readFinalizedHistory(runtime: RuntimeContext, args: MigrationArgs): Promise<History> {
  const entries = await readJournal(runtime, listHostNames(args.target.hosts));
  return { ...toHistory(entries, args), active: "target", finalized: true };
}

async function readContext(runtime: RuntimeContext, args: MigrationArgs): Promise<MigrationContext> {
  const history = args.finalized
    ? await readFinalizedHistory(runtime, args)
    : await readMigrationHistory(runtime, args);
  return { runtime, args, history };
}

/** Observes a migration on which no other process is working. */
async function observeAtRest(
  context: MigrationContext,
  { checksRollback }: StatusOptions,
): Promise<MigrationStatus> {
  const { args, history } = context;
  const claims = await observeClaims(context);
  if (claims.conflicts.length > 0) return describeClaimConflicts(history, claims.conflicts);
  // There is no conflict, so any problem is a host on which the other migrations' journals could not be read.
  const claimFindings = claims.problems.map((problem) => toFinding("unknown", problem));

  const [serversStatus, consumerFindings, keptCopies, readOnlyRollback, expiryModes] = await Promise.all([
    args.finalized ? observeFinalizedServers(context) : observeServersStatus(context),
    observeConsumers(context),
    observeKeptCopies(listContactedSides(args).flatMap((side) => context.runtime.ensemble(side).servers)),
    checksRollback ? undefined : checkRollbackReadOnly(context),
    askEach(context.runtime.ensemble(history.active).servers, readZnodeExpiryMode),
  ]);
  // A live move starts its destination with the expiry suspended. A server that still runs like that deletes those znodes late.
  const slowExpiry = selectConfirmed(expiryModes, isExpiryDelayed).map(({ name }) => name);
  // The full check runs alone, because the other observations would mistake its trials for the state of the hosts.
  const { rollback, findings: rollbackFindings } = readOnlyRollback ?? (await checkRollbackFully(context));
  const { findings: serverFindings, ...serverDetails } = serversStatus;

  const findings = [...consumerFindings, ...serverFindings, ...rollbackFindings, ...claimFindings];
  return {
    level: findWorstLevel(findings),
    active: findServingSide(history),
    finalized: history.finalized,
    state: readRecordedState(context),
    ...serverDetails,
    findings,
    ...(rollback && { rollback }),
    keptCopies,
    ...(slowExpiry.length > 0 && { slowExpiry }),
    ...measureLastMove(history),
  };
}

/**
 * The whole status if another migration has claimed one of the ensembles. Any other finding would advise repairing servers that the
 * other migration has stopped on purpose. The conflict is critical only if this migration has begun to move data too.
 */
function describeClaimConflicts(history: History, conflicts: readonly Problem[]): MigrationStatus {
  const level = findClaimingMove(history) ? "critical" : "warning";
  return {
    level,
    serving: "unknown",
    active: findServingSide(history),
    finalized: history.finalized,
    servers: {},
    findings: conflicts.map((conflict) => toFinding(level, conflict)),
  };
}

/** After finalizing, a target that this package has installed is also reported in detail, like an ensemble that stands alone. */
async function observeFinalizedServers(context: MigrationContext): Promise<ServersStatus> {
  const { target } = context.args;
  if (!isManaged(target)) return observeServersStatus(context);
  const [migrationStatus, targetStatus] = await Promise.all([
    observeServersStatus(context),
    observeEnsembleStatus(target),
  ]);
  // If a later migration has stopped this target on purpose, this migration's checks report an outage, so their findings are dropped.
  const migrationFindings = targetStatus.mustStayStopped ? [] : migrationStatus.findings;
  const findingsByText = new Map(
    [...migrationFindings, ...targetStatus.findings].map((finding) => [finding.text, finding]),
  );
  return { ...migrationStatus, ensemble: targetStatus.ensemble, findings: [...findingsByText.values()] };
}

/** @returns no `clients` if nothing is forwarded, or if it is unknown whether anybody uses the forwarding */
async function observeForwarding(
  context: MigrationContext,
): Promise<{ readonly clients?: ServersStatus["forwarded"]; readonly findings: readonly Finding[] }> {
  const forwarded = await listForwardedClients(context);
  if (!forwarded) return { findings: [] };
  const { clients, unobserved } = forwarded;
  const findings = unobserved.map((problem) => toFinding("warning", problem));
  // A list without a current client is shown as "nobody", which must not be claimed if a host was not observed.
  const areClientsUnknown = unobserved.length > 0 && !clients.some(({ isCurrent }) => isCurrent);
  return areClientsUnknown ? { findings } : { clients, findings };
}

/**
 * If an unfinished cutover has pinned the servers, the findings about the missing quorum would wrongly advise starting them, and are
 * left out. Those with the level `unknown` stay, because they only say what could not be observed.
 */
async function omitFindingsOfPinnedQuorum(
  context: MigrationContext,
  { serving, findings, quorumFindings }: Verification,
): Promise<readonly Finding[]> {
  if (serving !== "neither") return findings;
  const pause = await observeWritePause(context);
  if (!pause || !(await isQuorumPinned(context))) return findings;
  return findings.filter((finding) => finding.level === "unknown" || !quorumFindings.includes(finding));
}

/** A write pause, an unfinished move and a hold are each reported alone, because they would explain most other findings. */
async function observeConsumers(context: MigrationContext): Promise<Finding[]> {
  const { args, history } = context;
  const pause = await observeWritePause(context);
  if (pause) return [pause];
  const move = history.unfinishedMove;
  if (move && move.state !== "standby")
    return [createFinding("warning", `a ${formatUnfinishedMove(move)}.`, advise`Run ${UP}.`)];
  // A rebuild is planned only for a consumer that its hosts show as held. After finalizing, the ensemble's own status reports those.
  const isAnyHeld = !history.finalized && (await planConsumerRebuilds(context, history.active)).length > 0;
  if (isAnyHeld) return [CONSUMERS_HELD];

  const [findings, serverFaults] = await gatherInOrder([
    describeFileDrift(context),
    Promise.all(args.consumers.map((consumer) => listServerFaults(context, consumer))),
  ]);
  for (const text of serverFaults.flatMap(abridgeHostLines)) findings.push({ level: "warning", text });
  for (const name of history.finalized ? [] : listUnsettledConsumers(context))
    findings.push(
      createFinding(
        "warning",
        `the repointing of ${name} has not finished, or has not passed its checks.`,
        advise`To finish it and repeat the checks, run ${UP}.`,
      ),
    );
  return findings;
}

/** Reports the configuration files that were changed after the repointing, and those that could not be checked. */
async function describeFileDrift({ runtime, args, history }: MigrationContext): Promise<Finding[]> {
  const drifts = await Promise.all(
    args.consumers.map((consumer) =>
      readConsumerDrift(runtime, { consumer, migration: args, to: history.active }, history),
    ),
  );
  const findings: Finding[] = [];
  for (const { changed, unchecked } of drifts) {
    for (const text of abridgeHostLines(changed))
      findings.push(createFinding("warning", `${text}.`, advise`${UP} repairs it.`));
    for (const text of abridgeHostLines(unchecked)) findings.push({ level: "unknown", text });
  }
  return findings;
}

/**
 * Lists the consumer's servers that are down, and its leftovers: temporary objects, such as ClickHouse's canary table, with which a
 * repointing has tested the consumer, and which it has failed to remove.
 */
async function listServerFaults(
  { runtime, history }: MigrationContext,
  consumer: Consumer,
): Promise<readonly string[]> {
  const driver = getConsumerDriver(consumer);
  const outages = (await driver.describeOutages?.(runtime, consumer)) ?? [];
  // Until the repointing has finished, such an object may still be in use.
  if (!isRepointed(history.getConsumerState(consumer.name))) return outages;
  const leftovers = (await driver.describeLeftovers?.(runtime, consumer)) ?? [];
  return [...outages, ...leftovers];
}

/** Shows only the first lines, because one cause, such as a jump host that is down, can give every host of a fleet its own. */
function abridgeHostLines(lines: readonly string[]): readonly string[] {
  const omittedCount = lines.length - MAX_LISTED_HOSTS;
  return omittedCount > 1 ? [...lines.slice(0, MAX_LISTED_HOSTS), `${omittedCount} more like these`] : lines;
}

/** Lists who could not write during the last finished move, and whose jobs were stopped. */
function measureLastMove({ runs, finalized }: History): { pauses?: Pause[]; stoppedJobs?: Pause[] } {
  const lastGroup = findLastFinishedGroup(runs);
  if (!lastGroup || finalized) return {};
  const earlierRuns = runs.slice(0, runs.indexOf(findMoveRun(lastGroup)));
  return { pauses: listPauses(lastGroup, earlierRuns), stoppedJobs: listStoppedJobs(lastGroup, earlierRuns) };
}

function listContactedSides({ finalized }: MigrationArgs): ActiveSide[] {
  return finalized ? ["target"] : ["source", "target"];
}

/**
 * A side that answers at its addresses may only be forwarding them, or may be a target that is still empty. So it counts as serving
 * only if one of its servers, asked on its own host, has znodes.
 */
async function observeSide(runtime: RuntimeContext, side: ActiveSide) {
  const ensemble = runtime.ensemble(side);
  const [atAddresses, servers] = await Promise.all([
    verifyServing(ensemble),
    Promise.all(ensemble.servers.map(observeServer)),
  ]);
  const answers = servers.map(({ answer }) => answer).filter((answer) => answer?.kind === "serving");
  const hasZnodes = answers.some(({ nodeCount }) => nodeCount > BUILT_IN_ZNODE_COUNT);
  let serving: Serving = atAddresses.serving;
  if (serving === side && !hasZnodes) serving = answers.length === 0 ? "unknown" : "neither";
  return { side, servers, serving };
}
