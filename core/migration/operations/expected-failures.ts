/**
 * Warns that `up` will or may fail, for work that a preview must not refuse. A refusal would keep `up` from ending a write
 * pause or from repairing the ensemble. Each exported function returns the texts of its warnings, and changes nothing.
 */
import { listHostNames } from "../../arguments/hosts";
import { getOppositeSide } from "../../engine/advice";
import { formatProblem } from "../../engine/errors";
import { isPastPointOfNoReturn } from "../../engine/execute";
import type { Run } from "../../engine/journal";
import type { ActiveSide, Move } from "../../engine/operation";
import { findReachable } from "../../host/reachable";
import { listMissingFromQuorum } from "../../journal/quorum";
import { probePort } from "../../zookeeper/protocol/try-port";
import { start } from "../../zookeeper/steps/service/start";
import { backUpData } from "../../zookeeper/steps/undo/back-up-data";
import { predictGuardedLoss } from "../../zookeeper/steps/undo/data-guard";
import { checkAbandonedSideStopped } from "../preflight/abandoned-side";
import { checkDataIntact } from "../../zookeeper/observation/data-intact";
import { findDataBaseline } from "../preflight/data-baseline";
import { findForwardingOutage } from "../preflight/forwarding";
import { formatFaultWarning, listHostFaults, type FaultScope } from "../preflight/host-faults";
import { listConsumerEndpoints } from "../state/consumers";
import type { MigrationContext } from "../state/context";
import { readHistory, type OperationRun } from "../state/history";
import { predictHistory } from "../state/next";
import { getRecordedEnsemble } from "../state/sides";
import { isOriginDown, verifyMigration } from "./verification";

/** Only a rollback is warned of faults on its destination, because a migration's preflight refuses them. */
export async function predictMoveFailure(context: MigrationContext, to: ActiveSide): Promise<string[]> {
  if (to === "target") return formatFaultWarning(await findIsolatedStandalone(context, to));
  return formatFaultWarning(await listSideFaults(context, to, { skipsUnreachable: true }));
}

/** A forwarded consumer must be healthy before its repointing begins. */
export async function predictRepointFailure(context: MigrationContext): Promise<string[]> {
  const [faults, down] = await Promise.all([listActiveSideFaults(context), findForwardingOutage(context)]);
  const outage = down.length > 0 ? [`no forwarding of the old addresses without ${down.join(", ")}`] : [];
  return formatFaultWarning([...faults, ...outage]);
}

/** Deferred steps, and a repair of the ensemble in the same update, may resolve a finding. */
export async function predictMaintenanceFailure(context: MigrationContext): Promise<string[]> {
  const [faults, critical] = await Promise.all([
    listActiveSideFaults(context),
    listCriticalFindings(context),
  ]);
  return [
    ...formatFaultWarning(faults),
    ...critical.map((text) => `pulumi up is expected to fail, unless it resolves this: ${text}`),
  ];
}

/** Predicts the error of `requireJournalOnTarget`. */
export async function predictJournalFailure({ runtime, args }: MigrationContext): Promise<string[]> {
  if (args.active === "source" || args.finalized) return [];
  const names = listHostNames(args.target.hosts);
  const reachable = await findReachable(names.map((name) => runtime.host(name)));
  const missing = listMissingFromQuorum(names, (name) => reachable.has(name));
  return missing.length > 0
    ? [
        `without SSH access to ${missing.join(", ")}, the target cannot journal the migration, so pulumi up ends with an error`,
      ]
    : [];
}

export async function predictResumeFailure(
  context: MigrationContext,
  run: OperationRun<Move>,
): Promise<string[]> {
  const { to } = run.plan.operation;
  const from = getOppositeSide(to);
  // Once the commit is done, no step starts the destination again.
  const isCommitted = run.begunSteps.some(
    ({ id, pointOfNoReturn }) => pointOfNoReturn && run.results.has(id),
  );
  const [faults, ...reasons] = await Promise.all([
    Promise.all([
      listSideFaults(context, to),
      listHostFaults(getEnsemble(context, from)),
      run.plan.route?.forwards ? listForwardingFaults(context, to) : [],
    ]),
    isPastPointOfNoReturn(run) ? [] : findOriginOutage(context, run, from),
    isCommitted ? listCriticalFindings(context) : [],
    !isCommitted && isPastPointOfNoReturn(run) ? findServedLoss(context, to) : [],
  ]);
  return [...formatFaultWarning(faults.flat()), ...reasons.flat().map(formatExpectedFailure)];
}

/** @param options.isLossAccepted whether the user accepts that the origin has lost data */
export async function predictUndoFailure(
  context: MigrationContext,
  run: Run,
  { isLossAccepted = false } = {},
): Promise<string[]> {
  const { args, history } = context;
  const origin = history.active;
  // A rollback can follow a failed undo, and work from the target's files.
  const needsOrigin = origin === "source" || args.active === "target";
  const [faults, ...reasons] = await Promise.all([
    needsOrigin ? listSideFaults(context, origin) : [],
    needsOrigin ? findOriginOutage(context, run, origin) : [],
    isLossAccepted ? [] : findLostData(context, run),
    findUnstoppedDestination(context, run),
  ]);
  return [...formatFaultWarning(faults), ...reasons.flat().map(formatExpectedFailure)];
}

function formatExpectedFailure(reason: string): string {
  return `pulumi up is expected to fail: ${reason}`;
}

function getEnsemble({ runtime, history }: MigrationContext, side: ActiveSide) {
  return getRecordedEnsemble(runtime, history.runs, side);
}

/** The hosts that a move leaves connect to its destination, to forward their clients. */
function listForwardingFaults(context: MigrationContext, to: ActiveSide): Promise<string[]> {
  const destination = getEnsemble(context, to);
  const { servers } = getEnsemble(context, getOppositeSide(to));
  return listHostFaults(destination, {
    clients: servers.map(({ host }) => ({ host, port: destination.clientPort })),
  });
}

function listActiveSideFaults(context: MigrationContext): Promise<string[]> {
  return listSideFaults(context, context.history.active, { skipsUnreachable: true });
}

async function listSideFaults(
  context: MigrationContext,
  side: ActiveSide,
  scope?: FaultScope,
): Promise<string[]> {
  const faults = await Promise.all([
    listHostFaults(getEnsemble(context, side), { ...scope, clients: listConsumerEndpoints(context, side) }),
    findIsolatedStandalone(context, side),
  ]);
  return faults.flat();
}

/** The final verification connects from another host, and a standalone server has no peer for that. */
async function findIsolatedStandalone({ runtime }: MigrationContext, side: ActiveSide): Promise<string[]> {
  const { servers, clientPort: port } = runtime.ensemble(side);
  const [server, peer] = servers;
  if (!server || peer) return [];
  const { name, address } = server;
  const others = runtime.hostNames.filter((other) => other !== name);
  const probes = await Promise.all(
    others.map((other) => probePort({ host: runtime.host(other), port, address })),
  );
  const kinds = probes.map(({ kind }) => kind).filter((kind) => kind !== "untried");
  return kinds.length > 0 && kinds.every((kind) => kind === "unanswered")
    ? [`no connection from any other host to ${name}`]
    : [];
}

async function findOriginOutage(
  { runtime }: MigrationContext,
  move: Run,
  origin: ActiveSide,
): Promise<string[]> {
  return (await isOriginDown(runtime, move, origin)) ? [`the ${origin} does not serve`] : [];
}

async function listCriticalFindings(context: MigrationContext): Promise<string[]> {
  const { findings } = await verifyMigration(context);
  return findings.filter(({ level }) => level === "critical").map(({ text }) => text);
}

async function findLostData(context: MigrationContext, run: Run): Promise<string[]> {
  const origin = getEnsemble(context, context.history.active);
  const loss = await predictGuardedLoss(run, origin);
  return loss === undefined
    ? findServedLoss(context, origin.side)
    : [`the ${origin.side} has lost data: ${loss}`];
}

async function findServedLoss(context: MigrationContext, side: ActiveSide): Promise<string[]> {
  const ensemble = getEnsemble(context, side);
  const statuses = await ensemble.status({ quick: true });
  return (await checkDataIntact(ensemble, statuses, findDataBaseline(context.history, side))).map(
    formatProblem,
  );
}

/** An undo stops only the servers that its move has started. */
async function findUnstoppedDestination(context: MigrationContext, run: Run): Promise<string[]> {
  if (run.begunSteps.some(({ kind }) => kind === start.kind)) return [];
  // The files of a running server are not restored, which leaves the undo unfinished.
  const unrestored = { ...run, isUndoing: true, begunSteps: [] };
  const history = run.begunSteps.some(({ kind }) => kind === backUpData.kind)
    ? readHistory(context.history.runs.map((other) => (other === run ? unrestored : other)))
    : predictHistory(context.history, { kind: "undo", run });
  return (await checkAbandonedSideStopped({ ...context, history })).map(formatProblem);
}
