/**
 * Keeps an undo from losing writes that clients have made on the destination.
 *
 * A move by snapshot needs this guard if it cannot close its destination. Any client that knows its addresses can write to it, whether declared or not. An undo,
 * or a run that starts over, would replace that data, so both first stop the destination and then read its logs. If a
 * client has written, the destination is restarted and the move is past its point of no return.
 */
import { z } from "zod";
import { adviseDataLoss, DecisionRequiredError } from "../../../engine/advice";
import { MigrationError } from "../../../engine/errors";
import { advise, OR, repair, SAME_COMMAND } from "../../../engine/remedy";
import type { Step } from "../../../engine/step";
import { CannotUndo } from "../../../engine/undo";
import { defineEnsembleStep, type StepContextFor } from "../definition/define-step";
import { type Ensemble, type Server, formatServers } from "../../server/ensemble";
import { waitForLeader } from "../../server/quorum";
import { restartMember } from "../../server/start-order";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { namesParam } from "../definition/params";
import { tail } from "../tail/tail";
import { formatWriteList, readWritesSince, type Writes } from "../../server/writes-since";
import { ABSENT, unknownFact } from "../../../engine/fact";

const params = z.object({
  /** Names of the destination servers that the move starts. */
  servers: namesParam,
});

type Context = StepContextFor<typeof params, { readonly ensemble: Ensemble }>;

/**
 * Plans the step whose undo checks the destination for clients' writes. Must be planned in the stage that starts the
 * servers.
 */
export function undoGuardStep({ to }: MoveArgs, { reachableTo: servers }: MoveFacts): Step {
  return undoGuard.step({ ensemble: to }, { host: servers[0], params: { servers }, guardsUndo: true });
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
  observe: async () => ({ done: true, found: "nothing to do" }),
  apply: async () => undefined,
  async undo(context) {
    // Without a tail result, the destination never had all the data and so was never opened.
    const zxid = context.resultIfAny(tail)?.zxid;
    const writes = zxid === undefined ? ABSENT : await stopAndReadWrites(context, zxid);
    if (writes.state === "absent") return;
    const where = formatServers(selectStartedServers(context));
    if (writes.state === "unknown") {
      const hosts = selectStartedServers(context).servers.map(({ name }) => name);
      throw new DecisionRequiredError(
        "writes-unknown",
        `${where}: found too few servers that can be stopped and whose logs can be read; expected enough to know that no ` +
          "client has written there. Nothing was undone.",
        {
          advice: advise`Bring ${repair(hosts, "the hosts")} back, and run ${SAME_COMMAND} again.
            ${OR}If they are gone for good, make sure that they stay off, ${adviseDataLoss(context.ensemble.side)}`,
        },
      );
    }
    const kept = `${where}: clients have written there (${formatWriteList(writes.value)}), so the move stays`;
    throw new CannotUndo("clients-have-written", [kept, ...(await restartDestination(context))].join("\n"));
  },
});

function selectStartedServers({ ensemble, params }: Context) {
  return ensemble.selectServers(params.servers);
}

/**
 * Restarts the destination. Failures are collected rather than thrown, because a server that does not start may be the
 * reason why the move failed, and the move stands regardless.
 * @returns the messages of the failures
 */
async function restartDestination(context: Context): Promise<string[]> {
  const started = selectStartedServers(context);
  const failures: string[] = [];
  const recordFailure = (error: unknown) => {
    if (!(error instanceof MigrationError)) throw error;
    failures.push(error.text);
  };
  await Promise.all(
    started.servers.map((server) => restartMember(server, { peers: started }).catch(recordFailure)),
  );
  await waitForLeader(context.ensemble).catch(recordFailure);
  return failures;
}

async function stopAndReadWrites(context: Context, zxid: string): Promise<Writes> {
  const started = selectStartedServers(context);
  const tryToStop = async (server: Server) => {
    try {
      await server.stop({ disable: true });
      return (await server.observeStopped()).done;
    } catch (error) {
      if (error instanceof MigrationError) return false;
      throw error;
    }
  };
  const { quorum } = context.ensemble;
  const possiblyRunning = (await Promise.all(started.servers.map(tryToStop))).filter(
    (isStopped) => !isStopped,
  );
  if (possiblyRunning.length >= quorum) return unknownFact("a quorum that may still run");
  return readWritesSince({ servers: started.servers, quorum }, { zxid });
}
