/**
 * Protects the writes that clients have made on the destination of a move that is about to be undone. `undo-guard.ts`
 * says when that is needed. The destination is stopped first, so that no further write can arrive, and then its logs
 * are read:
 *
 * | the logs show that                    | outcome                                                                     |
 * | ------------------------------------- | --------------------------------------------------------------------------- |
 * | no client has written                 | the undo proceeds                                                           |
 * | anything else, with consent to a loss | the undo proceeds, unless a quorum of the destination may still run         |
 * | it cannot be told                     | the undo stops, until more hosts can be read                                |
 * | a client has written                  | the destination is started again, and the move can only be finished         |
 */
import { DecisionRequiredError } from "../../../engine/advice";
import { askEach, selectConfirmed } from "../../../engine/ask";
import { MigrationError, Refusal } from "../../../engine/errors";
import { unknownFact } from "../../../engine/fact";
import { getOppositeSide } from "../../../engine/operation";
import { advise, repair, SAME_COMMAND } from "../../../engine/remedy";
import { CannotUndo } from "../../../engine/undo";
import { describeDiscardedWrites } from "../../server/discarded-writes";
import { formatServers, type Ensemble } from "../../server/ensemble";
import { waitForLeader } from "../../server/quorum";
import { restartMember } from "../../server/restart-member";
import { formatWriteList, readWritesSince, type Writes } from "../../server/writes-since";
import type { RuntimeContext } from "../definition/runtime";
import { checkNoUnfencedQuorum } from "../fence/unfenced-quorum";
import { hasSeedOrNewerSnapshot } from "../seed/held-copy";

interface GuardedDestination {
  readonly runtime: RuntimeContext;
  /** The id of the run that is being undone. */
  readonly run: string;
  /** The whole destination. */
  readonly ensemble: Ensemble;
  /** The part of it that the move has started. */
  readonly guarded: Ensemble;
  /** The zxid at which those servers started. Any later write is a client's. */
  readonly zxid: string;
  /** The file name of the seed, if the move has one. */
  readonly seedName?: string;
}

/**
 * @throws DecisionRequiredError if it is unknown whether a client has written
 * @throws CannotUndo if a client has written
 */
export async function stopAndRequireNoWrites(destination: GuardedDestination): Promise<void> {
  const { ensemble, guarded, seedName } = destination;
  // A move whose destination has lost the copy on a quorum must not be finished, because that would start those servers empty.
  // So the operator decides, before any server is stopped.
  if (await hasQuorumLostCopy({ servers: guarded.servers, quorum: ensemble.quorum }, seedName))
    await requireNoWritesOnSurvivors(destination);
  const stopped = await stopServers(guarded);
  const writes = await readWrites(destination, stopped);
  const hasNoWrites = writes.state === "absent";
  if (hasNoWrites) return;
  if (await isLossAccepted(destination)) return requireNoRunningQuorum(destination, stopped);
  if (writes.state === "unknown") throw createWritesUnknownError(guarded);

  const reason = `${formatServers(guarded)}: clients have written there (${formatWriteList(writes.value)}), so the move stays. Undoing it would discard those writes. Finish it with pulumi up, and roll back afterwards if you want to.`;
  const restartFailures = await restartServers(destination);
  throw new CannotUndo("clients-have-written", [reason, ...restartFailures].join("\n"));
}

/**
 * For a destination of which a quorum has lost the copy. The servers that still have it are too few to accept a write by
 * themselves, so none is stopped.
 * @throws DecisionRequiredError if they have writes of clients, or may have
 */
export async function requireNoWritesOnSurvivors(destination: GuardedDestination): Promise<void> {
  const { guarded, zxid } = destination;
  const writes = await readWritesOnSurvivors(guarded, zxid);
  if (writes.state === "absent" || (await isLossAccepted(destination))) return;
  if (writes.state === "unknown") throw createWritesUnknownError(guarded);
  throw new DecisionRequiredError(
    "writes-on-minority",
    `${formatServers(guarded)}: clients have written there (${formatWriteList(writes.value)}), and most servers have ` +
      "lost their data since. Undoing the interrupted run would discard those writes. Nothing was undone. " +
      `They are only in version-2 below ${guarded.dataLogDir} there: back it up.`,
    {
      advice: advise`If a disk is only unmounted, mount it. Then run ${SAME_COMMAND} again, which otherwise says how to give those writes up.`,
    },
  );
}

/** Once a quorum was reset, a single server may have the only log of an acknowledged write, so every voter must be read. */
export function readWritesOnSurvivors({ servers }: Pick<Ensemble, "servers">, zxid: string): Promise<Writes> {
  return readWritesSince({ servers, quorum: 1 }, { zxid });
}

/** @returns the names of the servers that are known to be stopped */
async function stopServers({ servers }: Ensemble): Promise<string[]> {
  const stopped = await askEach(servers, async (server) => {
    await server.stop({ disable: true });
    return (await server.observeStopped()).done;
  });
  return selectConfirmed(stopped).map(({ name }) => name);
}

async function readWrites(
  { ensemble: { quorum }, guarded: { servers }, zxid, seedName }: GuardedDestination,
  stopped: readonly string[],
): Promise<Writes> {
  const mayQuorumStillRun = servers.length - stopped.length >= quorum;
  if (mayQuorumStillRun) return unknownFact("a quorum that may still run");
  return readWritesOnCopy({ servers, quorum }, { zxid, seedName });
}

/** Reads the clients' writes. If a quorum has lost the copy, the empty logs of those servers cannot speak for the others. */
export async function readWritesOnCopy(
  { servers, quorum }: Pick<Ensemble, "servers" | "quorum">,
  { zxid, seedName }: Pick<GuardedDestination, "zxid" | "seedName">,
): Promise<Writes> {
  if (await hasQuorumLostCopy({ servers, quorum }, seedName)) return readWritesOnSurvivors({ servers }, zxid);
  return readWritesSince({ servers, quorum }, { zxid });
}

async function hasQuorumLostCopy(
  { servers, quorum }: Pick<Ensemble, "servers" | "quorum">,
  seedName: string | undefined,
): Promise<boolean> {
  if (seedName === undefined) return false;
  const voters = servers.filter(({ observer }) => !observer);
  const answers = await askEach(voters, (voter) => hasSeedOrNewerSnapshot(voter, seedName));
  const emptied = selectConfirmed(answers, (hasCopy) => !hasCopy);
  return emptied.length >= quorum;
}

async function isLossAccepted({ runtime, run, guarded, zxid }: GuardedDestination): Promise<boolean> {
  if (runtime.options.acceptLoss === undefined) return false;
  // This reads the servers' last write, so that the user's token matches only if nothing was written since it was printed.
  const loss = await describeDiscardedWrites(guarded, zxid, run);
  return runtime.consent.accepts(loss);
}

/** The undo lets the move's origin serve again, so two ensembles would accept writes if a quorum of the destination still ran. */
async function requireNoRunningQuorum(
  { runtime, ensemble }: GuardedDestination,
  stopped: readonly string[],
): Promise<void> {
  const origin = runtime.ensemble(getOppositeSide(ensemble.side));
  // An undo goes in the opposite direction to its move, so the destination is now the ensemble that is abandoned.
  const problems = await checkNoUnfencedQuorum({ from: ensemble, to: origin }, stopped);
  if (problems.length > 0) throw new Refusal(problems);
}

/**
 * Restarts the destination. Failures are collected rather than thrown, because a server that does not start may be the
 * reason why the move failed, and the move stands regardless.
 * @returns the messages of the failures
 */
async function restartServers({ ensemble, guarded }: GuardedDestination): Promise<string[]> {
  const failures: string[] = [];
  const recordFailure = (error: unknown) => {
    if (!(error instanceof MigrationError)) throw error;
    failures.push(error.text);
  };
  await Promise.all(
    guarded.servers.map((server) =>
      restartMember(server, { startableMembers: guarded }).catch(recordFailure),
    ),
  );
  await waitForLeader(ensemble).catch(recordFailure);
  return failures;
}

function createWritesUnknownError(guarded: Ensemble): DecisionRequiredError {
  const hosts = guarded.servers.map(({ name }) => name);
  return new DecisionRequiredError(
    "writes-unknown",
    `${formatServers(guarded)}: too few of these servers can be stopped and have their logs read, so it is unknown whether a ` +
      "client has written there. Undoing the interrupted run would discard such writes. Nothing was undone.",
    { advice: advise`Bring ${repair(hosts, "the hosts")} back, and run ${SAME_COMMAND} again.` },
  );
}
