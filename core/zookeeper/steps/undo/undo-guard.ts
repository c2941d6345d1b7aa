/**
 * Keeps an undo from losing what clients have written on the ensemble that got the data.
 *
 * Once it is open, any client that knows its addresses can write there, declared or not. An undo, or a run
 * that starts over, would replace that data. So both begin here: stop it, and only then read its logs. If a
 * client has written, it is started again, and the move is past its point of no return.
 */
import { z } from "zod";
import { adviseDataLoss, NeedsDecision } from "../../../engine/advice";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { CannotUndo } from "../../../engine/undo";
import { defineEnsembleStep, type ContextOf } from "../definition/define-step";
import { observersIn, type Ensemble, type Server, formatServers } from "../../server/ensemble";
import { waitForLeader } from "../../server/quorum";
import { restartMember } from "../../server/start-order";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { namesParam } from "../definition/params";
import { tail } from "../tail/tail";
import { formatChanges, writesSince, type Writes } from "../../server/writes-since";
import { ABSENT, unknown } from "../../../engine/fact";

const params = z.object({
  /** Those that the move starts. */
  servers: namesParam,
  observers: namesParam,
});

type Context = ContextOf<typeof params, { readonly ensemble: Ensemble }>;

/** Belongs into the stage that lets clients in. */
export function undoGuardStep({ to }: MoveArgs, { reachableTo: servers }: MoveFacts): Step {
  return undoGuard.step(
    { ensemble: to },
    { host: servers[0], params: { servers, observers: observersIn(to) }, guardsUndo: true },
  );
}

export const undoGuard = defineEnsembleStep({
  kind: "zk.undoGuard",
  id: "undo guard",
  role: "check",
  params,
  describe: (step) => ({
    action: "from now on, an undo first checks for writes of clients",
    undo: `stop ${step.params.servers.join(", ")}; go on only if no client has written there`,
  }),
  observe: async () => ({ done: true, found: "nothing to do" }),
  apply: async () => undefined,
  async undo(context) {
    // Without all the data, it was never opened.
    const zxid = context.resultIfAny(tail)?.zxid;
    const writes = zxid === undefined ? ABSENT : await stopAndRead(context, zxid);
    if (writes.state === "absent") return;
    const where = formatServers(ensemblesOf(context).started);
    if (writes.state === "unknown") {
      throw new NeedsDecision(
        "writes-unknown",
        `${where}: found too few servers that can be stopped and whose logs can be read; expected enough to know that no ` +
          "client has written there. Nothing was undone. Bring the hosts back, and run the same command again. If they " +
          `are gone for good, make sure that they stay off, ${adviseDataLoss(context.ensemble.side)}`,
      );
    }
    const kept = `${where}: clients have written there (${formatChanges(writes.value)}), so the move stays`;
    throw new CannotUndo("clients-have-written", [kept, ...(await startAgain(context))].join("\n"));
  },
});

function ensemblesOf({ ensemble, params: { servers, observers } }: Context) {
  const whole = ensemble.with({ observers });
  return { whole, started: whole.only(servers) };
}

/**
 * A server that does not start may be why the move has failed. The move stays all the same.
 * @returns the messages of what has failed
 */
async function startAgain(context: Context): Promise<string[]> {
  const { whole, started } = ensemblesOf(context);
  const failures: string[] = [];
  const note = (error: unknown) => {
    if (!(error instanceof MigrationError)) throw error;
    failures.push(error.text);
  };
  await Promise.all(
    started.servers.map((server) => restartMember(server, { findPeers: () => started }).catch(note)),
  );
  await waitForLeader(whole).catch(note);
  return failures;
}

async function stopAndRead(context: Context, zxid: string): Promise<Writes> {
  const { whole, started } = ensemblesOf(context);
  const stop = async (server: Server) => {
    try {
      await server.stop({ disable: true });
      return (await server.observeStopped()).done;
    } catch (error) {
      if (error instanceof MigrationError) return false;
      throw error;
    }
  };
  const { quorum } = whole;
  const mayRun = (await Promise.all(started.servers.map(stop))).filter((isStopped) => !isStopped);
  if (mayRun.length >= quorum) return unknown("a quorum that may still run");
  return writesSince({ servers: started.servers, quorum }, { zxid });
}
