/**
 * Describes the loss to which the operator must consent before a move is undone, if the move's *origin*, the ensemble that it
 * has copied from, has lost data since. The undo gives up the destination's copy, which may be the only one left. Changes nothing.
 *
 * There are two cases:
 * - Normally the undo returns to the origin for good, so the loss is *final*. The refusal says, for example: "The source would
 *   continue from zxid 0x1200000007 on zk1, and every later write would be lost. The move's copy on the target is given up."
 * - If the move is a rollback, and the arguments still ask for the source, then the rollback is *retried* right after the undo.
 *   The new rollback chooses among the files of both sides, and decides what is finally lost. So this loss is *provisional*.
 */
import { askEach, listEvidence, selectConfirmed } from "../../engine/ask";
import type { Loss } from "../../engine/consent";
import type { Run } from "../../engine/journal";
import { getOppositeSide } from "../../engine/operation";
import { observeEnsemble } from "../../zookeeper/observation/observe";
import { formatZxid } from "../../zookeeper/protocol/files/file-name";
import { maxZxid } from "../../zookeeper/protocol/files/zxid-order";
import { listServerNames } from "../../zookeeper/server/ensemble";
import { readLastLoggedZxid } from "../../zookeeper/server/last-logged";
import { getRecordedEnsemble } from "../inputs/sides";
import type { MigrationContext } from "../state/context";
import {
  doFilesEndBeforeRecordedZxid,
  isOriginRunning,
  wouldServeWithoutCopiedData,
  type ObservedOrigin,
} from "./origin-damage";
import { listMemberData } from "./surviving-data";

/** The latest transaction in the origin's logs. If there is none, the zxid is 0 and there are no servers. */
interface NewestData {
  readonly zxid: bigint;
  /** The names of the servers that have logged that transaction. */
  readonly servers: readonly string[];
}

/** @returns undefined if the origin still has the data that the unfinished move has copied from it */
export async function findOriginLoss(context: MigrationContext, move: Run): Promise<Loss | undefined> {
  const { runtime, history } = context;
  // While a move is unfinished, its origin is still the active side.
  const ensemble = getRecordedEnsemble(runtime, history.runs, history.active);
  const origin = { ensemble, facts: await observeEnsemble(ensemble) };
  if (await doFilesEndBeforeRecordedZxid(move, origin)) return describeLoss(context, move, origin);
  // A retried rollback works from the origin's files, so the origin need not serve in between.
  if (isRollbackRetried(context)) return undefined;
  if (await wouldServeWithoutCopiedData(move, origin)) return describeLoss(context, move, origin);
  return undefined;
}

/** Whether the origin of the move has lost data, and the operator accepts that. */
export async function isOriginLossAccepted(context: MigrationContext, move: Run): Promise<boolean> {
  if (!context.args.acceptLoss) return false;
  const loss = await findOriginLoss(context, move);
  return loss !== undefined && context.runtime.consent.accepts(loss);
}

/** Call this only while a move is unfinished. If the target is active, that move leads to the source, and so is a rollback. */
export function isRollbackRetried({ args, history }: MigrationContext): boolean {
  const isRollback = history.active === "target";
  return isRollback && args.active === "source";
}

/** Every field of the result but `outcome` is hashed into the token that the operator puts into `acceptLoss`. */
async function describeLoss(context: MigrationContext, move: Run, origin: ObservedOrigin): Promise<Loss> {
  const { active } = context.history;
  const newest = await findNewestData(origin);
  const isProvisional = isRollbackRetried(context);
  // `evidence` takes any value that tells two losses apart. Here it keeps the consent to a provisional loss from covering a final one.
  const loss = { kind: "origin-data", continues: active, run: move.id, evidence: isProvisional };
  const copyIsGivenUp = `The move's copy on the ${getOppositeSide(active)} is given up`;

  if (isOriginRunning(origin)) {
    // The token names no zxid and no hosts, because they could change with every write.
    return { ...loss, hosts: [], zxid: undefined, outcome: `with what it serves now. ${copyIsGivenUp}` };
  }

  // A stopped origin restarts on its newest files, and the other servers' data is given up.
  const serversBehind = listServerNames(origin.ensemble).filter((name) => !newest.servers.includes(name));
  const consequence = isProvisional
    ? "until the rollback is planned again from what is left on either side"
    : `and every later write would be lost. ${copyIsGivenUp}`;
  return {
    ...loss,
    hosts: serversBehind,
    zxid: newest.zxid,
    outcome: `${describeNewestData(newest)}, ${consequence}`,
  };
}

async function findNewestData({ ensemble, facts }: ObservedOrigin): Promise<NewestData> {
  const lastZxids = await askEach(listMemberData(facts), ({ name }) =>
    readLastLoggedZxid(ensemble.server(name)),
  );
  const zxid = maxZxid(listEvidence(lastZxids));
  const newestMembers = selectConfirmed(lastZxids, (lastZxid) => zxid > 0n && lastZxid === zxid);
  return { zxid, servers: newestMembers.map(({ name }) => name) };
}

/** Continues the sentence "The source would continue …". */
function describeNewestData({ zxid, servers }: NewestData): string {
  return zxid > 0n ? `from zxid ${formatZxid(zxid)} on ${servers.join(", ")}` : "with an EMPTY tree";
}
