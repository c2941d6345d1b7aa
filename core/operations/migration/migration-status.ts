/**
 * `pulumi-zookeeper status` for a migration: which side serves, and what is wrong with the servers, the forwarding and the
 * consumers. Changes nothing, and takes no lock. The parts of the status are observed and formatted in `status/`.
 */
import { listHostNames } from "../../arguments/hosts";
import { askEach, selectConfirmed } from "../../engine/ask";
import type { ActiveSide } from "../../engine/operation";
import type { Pause } from "../../engine/timeline";
import type { MigrationArgs } from "../../migration/inputs/args";
import { findClaimingMove } from "../../migration/ownership/claims";
import { observeClaims } from "../../migration/ownership/observe-claims";
import { requireMovesJournaled } from "../../migration/prepare/missing-journal";
import {
  findLockHolder,
  groupJournalHosts,
  type LocalCommandOptions,
} from "../../migration/session/lock-holder";
import { readJournal } from "../../migration/session/locked-journal";
import { withMigrationRuntime } from "../../migration/session/open";
import { readMigrationHistory, toHistory } from "../../migration/session/read-journal";
import type { MigrationContext } from "../../migration/state/context";
import { findServingSide, type History } from "../../migration/state/history";
import { readRecordedState } from "../../migration/state/recorded-state";
import { formatModes } from "../../migration/verification/verification";
import { listPauses } from "../../report/pauses";
import { findMoveRun, groupRunsByReport } from "../../report/run-groups";
import { BUILT_IN_ZNODE_COUNT } from "../../zookeeper/observation/check-unused";
import { observeServer } from "../../zookeeper/observation/client-access";
import {
  combineServing,
  toFinding,
  verifyServing,
  type Serving,
} from "../../zookeeper/observation/verify-serving";
import { readZnodeExpiryMode } from "../../zookeeper/server/expiry";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { observeKeptCopies } from "../ensemble/ensemble-status";
import { withShortConnectTimeouts } from "./recover";
import { observeConsumers } from "./status/consumers";
import { findWorstLevel, type MigrationStatus } from "./status/result";
import { observeOldHosts, observeRollback } from "./status/rollback";
import { observeRunning } from "./status/running";
import { observeFinalizedServers, observeServersStatus } from "./status/servers";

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
    // A standby holds the lock for days, and changes nothing that clients notice, so it does not count as a running
    // operation. The exception is its rehearsal, which restarts a follower, and during which the journal shows a
    // pending move.
    if (lock && (lock.rank === "command" || context.history.pendingMove))
      return observeRunning(context, lock, options);

    await requireMovesJournaled(context);
    const status = await observeAtRest(context, options);
    if (status.level === "ok") return status;
    // The findings may be the work of a run that has begun meanwhile.
    const laterLock = await findLockHolder(journalHosts, options);
    if (laterLock?.rank !== "command") return status;
    return observeRunning(await readContext(runtime, args), laterLock, options);
  });
}

/** Asks the servers alone, for when the journal cannot be read. */
export function observeWithoutJournal(
  args: MigrationArgs,
): Promise<Pick<MigrationStatus, "serving" | "servers">> {
  return withMigrationRuntime(withShortConnectTimeouts(args), async (runtime) => {
    if (!args.finalized) runtime.expectForwarding();
    const sides = await Promise.all(listStatusSides(args).map((side) => observeSide(runtime, side)));
    return {
      serving: combineServing(...sides.map(({ serving }) => serving)),
      servers: Object.fromEntries(sides.map(({ side, servers }) => [side, formatModes(servers)])),
    };
  });
}

/** Reads the journal from the target's hosts only, because the old hosts may be gone. */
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
  const { runtime, args, history } = context;
  const { finalized } = history;
  const active = findServingSide(history);
  const claims = await observeClaims(context);
  if (claims.conflicts.length > 0) {
    // Every other finding would advise repairing servers that the other migration has stopped on purpose.
    const level = findClaimingMove(history) ? "critical" : "warning";
    const findings = claims.conflicts.map((conflict) => toFinding(level, conflict));
    return { level, serving: "unknown", active, finalized, servers: {}, findings };
  }

  const [serversStatus, consumerFindings, keptCopies, quickRollbackStatus, expiryModes] = await Promise.all([
    args.finalized ? observeFinalizedServers(context) : observeServersStatus(context),
    observeConsumers(context),
    observeKeptCopies(listStatusSides(args).flatMap((side) => runtime.ensemble(side).servers)),
    checksRollback ? undefined : observeOldHosts(context),
    askEach(runtime.ensemble(history.active).servers, readZnodeExpiryMode),
  ]);
  const slowExpiry = selectConfirmed(expiryModes, (mode) => mode === "suspended").map(({ name }) => name);
  // With `checksRollback`, the full checks replace the quick look at the old hosts. They come last, because the other
  // checks would mistake their trials for the state of the hosts.
  const rollbackStatus = quickRollbackStatus ?? (await observeRollback(context));
  const findings = [
    ...consumerFindings,
    ...serversStatus.findings,
    ...rollbackStatus.findings,
    ...claims.problems.map((problem) => toFinding("unknown", problem)),
  ];
  return {
    level: findWorstLevel(findings),
    active,
    finalized,
    state: readRecordedState(context),
    ...serversStatus,
    ...rollbackStatus,
    keptCopies,
    ...(slowExpiry.length > 0 && { slowExpiry }),
    pauses: listLastPauses(history),
    findings,
  };
}

/**
 * Without the journal, an ensemble that has no znodes does not count as serving. Either side may forward its addresses to the
 * other, so a server must also be seen to serve on its own host.
 */
async function observeSide(runtime: RuntimeContext, side: ActiveSide) {
  const ensemble = runtime.ensemble(side);
  const [verified, servers] = await Promise.all([
    verifyServing(ensemble),
    Promise.all(ensemble.servers.map(observeServer)),
  ]);
  const servingAnswers = servers.map(({ answer }) => answer).filter((answer) => answer?.kind === "serving");
  const znodeCounts = servingAnswers.map(({ nodeCount }) => nodeCount);
  const serving = verified.serving === side ? judgeByZnodeCounts(side, znodeCounts) : verified.serving;
  return { side, servers, serving };
}

/** @param znodeCounts one for each server that was seen to serve on its own host */
function judgeByZnodeCounts(side: ActiveSide, znodeCounts: readonly number[]): Serving {
  if (znodeCounts.length === 0) return "unknown";
  return znodeCounts.some((count) => count > BUILT_IN_ZNODE_COUNT) ? side : "neither";
}

function listStatusSides({ finalized }: MigrationArgs): ActiveSide[] {
  return finalized ? ["target"] : ["source", "target"];
}

/** Lists who could not write during the last finished move. A report groups a move with the repointings that follow it. */
function listLastPauses({ runs, finalized }: History): Pause[] | undefined {
  const group = groupRunsByReport(runs).findLast((candidate) => {
    const { plan, outcome } = findMoveRun(candidate);
    return plan.operation.kind === "move" && outcome === "done";
  });
  if (!group || finalized) return undefined;
  return listPauses(group, runs.slice(0, runs.indexOf(findMoveRun(group))));
}
