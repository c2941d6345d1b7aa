/**
 * Keeps an undo from losing writes that clients have made on the destination.
 *
 * A move needs this guard if it starts its destination open to clients: by snapshot without a firewall, or on the
 * destination's own files. Any client that knows its addresses can write to it, whether declared or not. An undo,
 * or a run that starts over, would replace that data, so both first stop the destination and then read its logs. If a
 * client has written, the destination is restarted and the move is past its point of no return.
 */
import { z } from "zod";
import { DecisionRequiredError } from "../../../engine/advice";
import { askEach, selectConfirmed } from "../../../engine/ask";
import type { Loss } from "../../../engine/consent";
import { MigrationError, Refusal } from "../../../engine/errors";
import { unknownFact } from "../../../engine/fact";
import type { Run } from "../../../engine/journal";
import { getOppositeSide } from "../../../engine/operation";
import { advise, repair, SAME_COMMAND } from "../../../engine/remedy";
import type { Step } from "../../../engine/step";
import { CannotUndo } from "../../../engine/undo";
import { describeDiscardedWrites } from "../../server/discarded-writes";
import { formatServers, type Ensemble, type Server } from "../../server/ensemble";
import { waitForLeader } from "../../server/quorum";
import { restartMember } from "../../server/restart-member";
import { formatWriteList, readWritesSince, type Writes } from "../../server/writes-since";
import { defineEnsembleStep, zxidParam, type StepContextFor } from "../definition/define-step";
import type { MoveArgs, ReachableHosts } from "../definition/move";
import { namesParam } from "../definition/params";
import { isReclaimed } from "../fence/reclaimed";
import { checkNoUnfencedQuorum } from "../fence/unfenced-quorum";
import { hasSnapshotSince } from "../seed/held-copy";
import { seed } from "../seed/seed";
import { tail } from "../tail/tail";

const params = z.object({
  /** Names of the destination servers that the move starts. */
  servers: namesParam,
  /** The zxid that they start from. @default the last one that the tail step has copied */
  zxid: zxidParam.optional(),
});

type Context = StepContextFor<typeof params, { readonly ensemble: Ensemble }>;

/**
 * Plans the step whose undo checks the destination for clients' writes. Must be planned in the stage that starts the
 * servers.
 * @param startZxid required in a plan without a tail
 */
export function undoGuardStep(
  { to }: MoveArgs,
  { reachableTo: servers }: ReachableHosts,
  startZxid?: bigint,
): Step {
  const guardParams = { servers, ...(startZxid !== undefined && { zxid: String(startZxid) }) };
  return undoGuard.step({ ensemble: to }, { host: servers[0], params: guardParams, guardsUndo: true });
}

export const undoGuard = defineEnsembleStep({
  kind: "zk.undoGuard",
  id: "undo guard",
  role: "check",
  params,
  describe: (step) => ({
    action: "from now on, an undo first checks for writes of clients",
    undo: `stop ${step.params.servers.join(", ")}; proceed only if no client has written`,
  }),
  // This step exists only for its undo, which `guardsUndo` makes run before all other undos.
  observe: async () => ({ done: true, found: "nothing to do" }),
  apply: async () => undefined,
  /**
   * Lets the undo proceed if there is no copy to guard, if no client has written, or if the user accepts the loss.
   * @throws DecisionRequiredError if it is unknown whether a client has written
   * @throws CannotUndo if one has, after restarting the destination
   */
  async undo(context) {
    // Without a tail result, the destination never had all the data and so was never opened.
    const zxid = context.params.zxid ?? context.resultIfAny(tail)?.zxid;
    if (zxid === undefined) return;
    if (await isQuorumReclaimed(context)) return;

    const stopped = await stopDestination(context);
    const writes = await readWrites(context, stopped, zxid);
    if (writes.state === "absent") return;
    if (await isLossAccepted(context, stopped, zxid)) return;

    const guarded = selectGuardedServers(context);
    if (writes.state === "unknown") throw createWritesUnknownError(guarded);
    // Clients have written, so the move stays, and the servers that were just stopped must serve again.
    const reason = `${formatServers(guarded)}: clients have written there (${formatWriteList(writes.value)}), so the move stays. Undoing it would discard those writes. Finish it with pulumi up, and roll back afterwards if you want to.`;
    const restartFailures = await restartDestination(context);
    throw new CannotUndo("clients-have-written", [reason, ...restartFailures].join("\n"));
  },
});

/** Whether the run has started its destination open to clients, which it does in the same stage as this guard. */
export function hasDestinationOpened({ has }: Pick<Context, "has">): boolean {
  return has(String(undoGuard.id));
}

/** Returns the loss for which the guard would refuse to undo the run, if there is one. Stops no server. */
export async function predictDestinationLoss(run: Run, destination: Ensemble): Promise<Loss | undefined> {
  const guardParams = undoGuard.findParams(run.plan);
  const zxid = guardParams?.zxid ?? tail.findResult({ results: run.found })?.zxid;
  if (zxid === undefined || !run.begunSteps.some(({ kind }) => kind === undoGuard.kind)) return undefined;
  const servers = destination.servers.filter(({ name }) => guardParams?.servers.includes(name));
  const writes = await readWritesSince({ servers, quorum: destination.quorum }, { zxid });
  if (writes.state === "absent") return undefined;
  return describeDiscardedWrites({ side: destination.side, servers }, zxid, run.id);
}

/** @throws Refusal if the loss is accepted, but a quorum of the destination may still run */
async function isLossAccepted(context: Context, stopped: readonly string[], zxid: string): Promise<boolean> {
  const { runtime, ensemble, run } = context;
  if (runtime.options.acceptLoss === undefined) return false;
  if (!runtime.consent.accepts(await describeDiscardedWrites(selectGuardedServers(context), zxid, run)))
    return false;
  const origin = runtime.ensemble(getOppositeSide(ensemble.side));
  const problems = await checkNoUnfencedQuorum({ from: ensemble, to: origin }, stopped);
  if (problems.length > 0) throw new Refusal(problems);
  return true;
}

/**
 * Whether the owner of an existing target has reset a quorum of its servers. That has removed the copy, together with
 * whatever clients had written to it, so there is nothing left to guard. A server with a snapshot newer than the copied
 * one does not count as reset: clients may have written so much that the copied snapshot was purged.
 */
async function isQuorumReclaimed(context: Context): Promise<boolean> {
  const { voters, quorum } = context.ensemble;
  const seeded = context.resultIfAny(seed);
  const hasLostCopy = async (server: Server) =>
    (await isReclaimed(server, context)) && !(seeded && (await hasSnapshotSince(server, seeded.name)));
  const answers = await askEach(voters.servers, hasLostCopy);
  return selectConfirmed(answers).length >= quorum;
}

function selectGuardedServers({ ensemble, params }: Context) {
  return ensemble.selectServers(params.servers);
}

/**
 * Restarts the destination. Failures are collected rather than thrown, because a server that does not start may be the
 * reason why the move failed, and the move stands regardless.
 * @returns the messages of the failures
 */
async function restartDestination(context: Context): Promise<string[]> {
  const guarded = selectGuardedServers(context);
  const failures: string[] = [];
  const recordFailure = (error: unknown) => {
    if (!(error instanceof MigrationError)) throw error;
    failures.push(error.text);
  };
  await Promise.all(
    guarded.servers.map((server) => restartMember(server, { peers: guarded }).catch(recordFailure)),
  );
  await waitForLeader(context.ensemble).catch(recordFailure);
  return failures;
}

/** @returns the names of the servers that are known to be stopped */
async function stopDestination(context: Context): Promise<string[]> {
  const { servers } = selectGuardedServers(context);
  const stopped = await askEach(servers, async (server) => {
    await server.stop({ disable: true });
    return (await server.observeStopped()).done;
  });
  return selectConfirmed(stopped).map(({ name }) => name);
}

async function readWrites(context: Context, stopped: readonly string[], zxid: string): Promise<Writes> {
  const { servers } = selectGuardedServers(context);
  const { quorum } = context.ensemble;
  if (servers.length - stopped.length >= quorum) return unknownFact("a quorum that may still run");
  return readWritesSince({ servers, quorum }, { zxid });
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
