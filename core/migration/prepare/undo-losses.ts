/**
 * Finds out what the undo of an unfinished move would lose, so that the user can accept it with a token in `acceptLoss`. Changes
 * nothing.
 *
 * An undo returns to the move's origin, the ensemble that it copied from. That loses data in two cases: the origin no longer has
 * what the move has copied, or clients have already written to the destination.
 */
import { askEach, listEvidence, selectConfirmed } from "../../engine/ask";
import type { Loss } from "../../engine/consent";
import { isPastPointOfNoReturn } from "../../engine/execute";
import type { Run } from "../../engine/journal";
import { getOppositeSide } from "../../engine/operation";
import { advise, OR, setting, type Advice } from "../../engine/remedy";
import { observeEnsemble, type EnsembleFacts } from "../../zookeeper/observation/observe";
import { formatZxid } from "../../zookeeper/protocol/files/file-name";
import { maxZxid } from "../../zookeeper/protocol/files/zxid-order";
import { listServerNames, type Ensemble } from "../../zookeeper/server/ensemble";
import { readLastLoggedZxid } from "../../zookeeper/server/last-logged";
import { findEmptyMajority } from "../../zookeeper/server/member-data";
import { seed } from "../../zookeeper/steps/seed/seed";
import { hasStoppedEmptiedServer } from "../../zookeeper/steps/service/emptied-server";
import { predictOriginLoss } from "../../zookeeper/steps/undo/back-up-data";
import { predictGuardedLoss } from "../../zookeeper/steps/undo/data-guard";
import { predictDestinationLoss } from "../../zookeeper/steps/undo/undo-guard";
import { getRecordedEnsemble } from "../inputs/sides";
import type { MigrationContext } from "../state/context";
import { readHistory, type History } from "../state/history";
import { isDataInMemory, listMemberData } from "./surviving-data";

/** Whether the origin of the move has lost data, and the user accepts that. */
export async function isOriginLossAccepted(context: MigrationContext, move: Run): Promise<boolean> {
  if (!context.args.acceptLoss) return false;
  const loss = await findOriginLoss(context, move);
  return loss !== undefined && context.runtime.consent.accepts(loss);
}

/**
 * Whether the undone move is a rollback that will be planned again at once. The new rollback works from the target's
 * files, so the target need not serve in between.
 */
export function isRollbackNext({ args, history }: MigrationContext): boolean {
  return history.active === "target" && args.active === "source";
}

/** Returns the advice for each loss of the unfinished move's undo that the user has not accepted. */
export async function offerUndoLosses(context: MigrationContext): Promise<Advice[]> {
  const { runtime, args, history } = context;
  // A move is `kept` once its undo has found that it would lose data. It is then undone only if the user sets `active`
  // to the move's origin, so the tokens are computed for that value, and the advice says to set it.
  const active = history.pendingMove?.kept ? history.active : args.active;
  const settingToChange = active === args.active ? "" : advise`, with ${setting("active", active)}`;
  const losses = await listUndoLosses({ ...context, args: { ...args, active } });
  return losses
    .filter((loss) => !runtime.consent.accepts(loss))
    .map(
      (loss) =>
        advise`${OR}If that cannot be repaired, the move can be undone at a loss${settingToChange}.${formatStopClientsHint(loss)} ${runtime.consent.offer(loss)}`,
    );
}

function formatStopClientsHint(loss: Loss): string {
  const hasClientWrites = loss.kind === "discarded-writes" && loss.zxid !== undefined;
  return hasClientWrites ? " Stop the clients first, because each write changes the token." : "";
}

/**
 * A move is marked as `kept` once its undo has found that it would lose data, and is then finished instead of undone.
 * Returns the history without that mark if the user asks for the move's origin, and accepts those losses.
 */
export async function applyUndoConsent(context: MigrationContext): Promise<History> {
  const { runtime, args, history } = context;
  const { pendingMove } = history;
  // While a move is unfinished, `history.active` is still its origin.
  const isOriginRequested = args.active === history.active;
  const hasToken = args.acceptLoss !== undefined;
  if (!pendingMove?.kept || !hasToken || !isOriginRequested) return history;
  const losses = await listUndoLosses(context);
  const areLossesAccepted = losses.length > 0 && losses.every((loss) => runtime.consent.accepts(loss));
  if (!areLossesAccepted) return history;
  return readHistory(history.runs.map((run) => (run === pendingMove ? { ...run, kept: false } : run)));
}

async function listUndoLosses(context: MigrationContext): Promise<Loss[]> {
  const { runtime, history } = context;
  const move = history.pendingMove;
  // `kept` by itself counts as a point of no return. It is ignored here, because consent to the losses lifts it.
  if (!move || isPastPointOfNoReturn({ ...move, kept: false })) return [];
  const destination = getRecordedEnsemble(runtime, history.runs, move.plan.operation.to);
  const losses = await Promise.all([
    findOriginLoss(context, move),
    predictDestinationLoss(move, destination),
  ]);
  return losses.filter((loss) => loss !== undefined);
}

/** Returns the loss of an origin that no longer has the data which the move has copied from it. */
async function findOriginLoss(context: MigrationContext, move: Run): Promise<Loss | undefined> {
  const { runtime, history } = context;
  const side = history.active;
  const origin = getRecordedEnsemble(runtime, history.runs, side);
  const facts = await observeEnsemble(origin);
  if (!(await hasOriginLostData(context, move, { origin, facts }))) return undefined;

  const lastZxids = await askEach(listMemberData(facts), ({ name }) =>
    readLastLoggedZxid(origin.server(name)),
  );
  const zxid = maxZxid(listEvidence(lastZxids));
  const newestServers = selectConfirmed(lastZxids, (last) => zxid > 0n && last === zxid).map(
    ({ name }) => name,
  );
  // If another rollback follows, this loss is only provisional, and that rollback decides the final one. `evidence`
  // goes into the token, so that the consent to one does not cover the other.
  const loss = { kind: "origin-data", continues: side, run: move.id, evidence: isRollbackNext(context) };
  const copyGivenUp = `The move's copy on the ${getOppositeSide(side)} is given up`;
  // The token has no zxid while the origin serves, because that would change with every write.
  if (isDataInMemory(origin, facts))
    return { ...loss, hosts: [], zxid: undefined, outcome: `with what it serves now. ${copyGivenUp}` };
  const data =
    zxid > 0n ? `from zxid ${formatZxid(zxid)} on ${newestServers.join(", ")}` : "with an EMPTY tree";
  return {
    ...loss,
    hosts: listServerNames(origin).filter((name) => !newestServers.includes(name)),
    zxid,
    outcome: isRollbackNext(context)
      ? `${data}, until the rollback is planned again from what is left on either side`
      : `${data}, and every later write would be lost. ${copyGivenUp}`,
  };
}

async function hasOriginLostData(
  context: MigrationContext,
  move: Run,
  { origin, facts }: { readonly origin: Ensemble; readonly facts: EnsembleFacts },
): Promise<boolean> {
  // The move has recorded the origin's zxid before it stopped it, and the files may no longer reach that zxid.
  if ((await predictGuardedLoss(move, origin)) !== undefined) return true;
  if (isRollbackNext(context)) return false;

  // A running origin may serve less than the move has copied.
  if (isDataInMemory(origin, facts)) return predictOriginLoss(move, origin);
  return isStoppedOriginEmptied(move, origin, facts);
}

function isStoppedOriginEmptied(move: Run, origin: Ensemble, facts: EnsembleFacts) {
  const seedZxid = seed.findResult({ results: move.found })?.lastZxid;
  const emptyMajority = findEmptyMajority(
    origin,
    listMemberData(facts),
    seedZxid === undefined ? undefined : BigInt(seedZxid),
  );
  return emptyMajority.length > 0 || hasStoppedEmptiedServer(move, origin);
}
