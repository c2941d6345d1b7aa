/**
 * Finds out whether the *origin* of an unfinished move, the ensemble that it copied from, has lost data since, for example with
 * its disks. Undoing the move would then give up the destination's copy, which may be the only one left, so it needs consent.
 * Changes nothing.
 *
 * The refusal describes the loss in a sentence such as: "The source would continue from zxid 0x1200000007 on zk1, and every
 * later write would be lost. The move's copy on the target is given up."
 */
import { askEach, listEvidence, selectConfirmed } from "../../engine/ask";
import type { Loss } from "../../engine/consent";
import type { Run } from "../../engine/journal";
import { getOppositeSide } from "../../engine/operation";
import { observeEnsemble, type EnsembleFacts } from "../../zookeeper/observation/observe";
import { formatZxid } from "../../zookeeper/protocol/files/file-name";
import { maxZxid } from "../../zookeeper/protocol/files/zxid-order";
import { listServerNames, type Ensemble } from "../../zookeeper/server/ensemble";
import { readLastLoggedZxid } from "../../zookeeper/server/last-logged";
import { checkNoEmptyMajority } from "../../zookeeper/server/start-checks";
import { seed } from "../../zookeeper/steps/seed/seed";
import { hasStoppedEmptiedServer } from "../../zookeeper/steps/service/emptied-server";
import { hasServingOriginLostData } from "../../zookeeper/steps/undo/back-up-data";
import { predictGuardedLoss } from "../../zookeeper/steps/undo/data-guard";
import { getRecordedEnsemble } from "../inputs/sides";
import type { MigrationContext } from "../state/context";
import { isDataInMemory, listMemberData } from "./surviving-data";

/** The move's origin, and what its servers show now. */
interface ObservedOrigin {
  readonly ensemble: Ensemble;
  readonly facts: EnsembleFacts;
}

/** The latest transaction in the origin's logs. If there is none, the zxid is 0 and there are no servers. */
interface NewestData {
  readonly zxid: bigint;
  /** The names of the servers that have logged that transaction. */
  readonly servers: readonly string[];
}

/** Whether the origin of the move has lost data, and the user accepts that. */
export async function isOriginLossAccepted(context: MigrationContext, move: Run): Promise<boolean> {
  if (!context.args.acceptLoss) return false;
  const loss = await findOriginLoss(context, move);
  return loss !== undefined && context.runtime.consent.accepts(loss);
}

/** @returns undefined if the origin still has the data that the move has copied from it */
export async function findOriginLoss(context: MigrationContext, move: Run): Promise<Loss | undefined> {
  const { runtime, history } = context;
  // While a move is unfinished, its origin is still the active side.
  const ensemble = getRecordedEnsemble(runtime, history.runs, history.active);
  const origin = { ensemble, facts: await observeEnsemble(ensemble) };
  if (!(await hasOriginLostData(context, move, origin))) return undefined;

  const newest = await findNewestData(origin);
  // If a rollback follows, it decides what is finally lost. `evidence` is part of the token, so that the consent to this
  // provisional loss does not cover a final one.
  const isProvisional = isRollbackNext(context);
  const loss = { kind: "origin-data", continues: history.active, run: move.id, evidence: isProvisional };

  if (isDataInMemory(ensemble, origin.facts)) {
    // The token has no zxid while the origin serves, because that would change with every write.
    const outcome = `with what it serves now. ${describeGivenUpCopy(context)}`;
    return { ...loss, hosts: [], zxid: undefined, outcome };
  }
  const serversBehind = listServerNames(ensemble).filter((name) => !newest.servers.includes(name));
  return { ...loss, hosts: serversBehind, zxid: newest.zxid, outcome: describeRestart(context, newest) };
}

/**
 * Whether the unfinished move is a rollback that will be planned again right after its undo. The new rollback works from the
 * target's files, so the target, which is the origin, need not serve in between.
 */
export function isRollbackNext({ args, history }: MigrationContext): boolean {
  return history.active === "target" && args.active === "source";
}

async function hasOriginLostData(
  context: MigrationContext,
  move: Run,
  origin: ObservedOrigin,
): Promise<boolean> {
  const { ensemble, facts } = origin;
  // The move has recorded the origin's zxid before it stopped it, and the files may no longer reach that zxid.
  if ((await predictGuardedLoss(move, ensemble)) !== undefined) return true;
  // The remaining checks ask whether the origin can serve with all its data, which a following rollback does not need.
  if (isRollbackNext(context)) return false;
  if (isDataInMemory(ensemble, facts)) return hasServingOriginLostData(move, ensemble);
  return isStoppedOriginEmptied(move, origin);
}

/** Whether the undo would refuse to start the stopped origin, because some of its servers have lost their files. */
async function isStoppedOriginEmptied(move: Run, { ensemble, facts }: ObservedOrigin): Promise<boolean> {
  const problems = checkNoEmptyMajority(ensemble, listMemberData(facts), findCopiedZxid(move));
  const couldEmptyServersElectLeader = problems.length > 0;
  return couldEmptyServersElectLeader || hasStoppedEmptiedServer(move, ensemble);
}

/** Returns the last zxid of the snapshot that the move has made from the origin's files, if it got that far. */
function findCopiedZxid(move: Run): bigint | undefined {
  // Unlike `move.results`, `move.found` keeps the result of a step that an interrupted undo has already reversed.
  const lastZxid = seed.findResult({ results: move.found })?.lastZxid;
  return lastZxid === undefined ? undefined : BigInt(lastZxid);
}

async function findNewestData({ ensemble, facts }: ObservedOrigin): Promise<NewestData> {
  const lastZxids = await askEach(listMemberData(facts), ({ name }) =>
    readLastLoggedZxid(ensemble.server(name)),
  );
  const zxid = maxZxid(listEvidence(lastZxids));
  const newestMembers = selectConfirmed(lastZxids, (lastZxid) => zxid > 0n && lastZxid === zxid);
  return { zxid, servers: newestMembers.map(({ name }) => name) };
}

/** Completes the sentence "The source would continue …" for an origin that has to start from its files. */
function describeRestart(context: MigrationContext, { zxid, servers }: NewestData): string {
  const data = zxid > 0n ? `from zxid ${formatZxid(zxid)} on ${servers.join(", ")}` : "with an EMPTY tree";
  if (isRollbackNext(context))
    return `${data}, until the rollback is planned again from what is left on either side`;
  return `${data}, and every later write would be lost. ${describeGivenUpCopy(context)}`;
}

function describeGivenUpCopy({ history }: MigrationContext): string {
  return `The move's copy on the ${getOppositeSide(history.active)} is given up`;
}
