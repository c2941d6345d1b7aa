/**
 * Keeps an undo from losing what clients have written on the destination.
 *
 * Once the destination is open, any client that knows its addresses can write there, declared or not. An undo, or a run
 * that starts over, would replace that data. So both begin here: stop the destination, and only then read its logs. If a
 * client has written, the destination is started again, and the move is past its point of no return.
 */
import { adviseDataLoss, NeedsDecision } from "../../engine/advice";
import { MigrationError } from "../../engine/errors";
import { CannotUndo } from "../../engine/undo";
import type { ActiveSide } from "../../engine/operation";
import type { Step } from "../../engine/step";
import { defineStep, type Work } from "../define-step";
import type { HostAccess } from "../../transports/contract";
import { waitForLeader } from "../service/quorum";
import { serviceOf, type Service } from "../service/service";
import { disableAndStop } from "../service/start";
import { startServer } from "../service/start-server";
import { observeStopped } from "../service/stopped";
import { quorumOf, formatServers, type Server } from "../side";
import { changesAfter } from "./changes-after";
import { changesInEnsemble, formatChanges } from "./ensemble-changes";
import type { MoveArgs, MoveFacts } from "./move";
import { tail } from "./tail";

interface Args extends Service {
  readonly to: ActiveSide;
  /** All servers of the destination. */
  readonly servers: readonly Server[];
  /** Those that the move starts. */
  readonly started: readonly Server[];
}

/** Belongs into the stage that lets clients in. */
export function undoGuardStep({ destination, route }: MoveArgs, { reachableDestination }: MoveFacts): Step {
  return undoGuard.step({
    host: reachableDestination[0]?.name ?? "ops",
    args: {
      ...serviceOf(destination),
      to: route.to,
      servers: destination.servers,
      started: reachableDestination,
    },
    says: "from now on, an undo first checks for writes of clients",
    undo: `stop ${formatServers({ servers: reachableDestination })}; go on only if no client has written there`,
    guardsUndo: true,
  });
}

export const undoGuard = defineStep<Args>({
  kind: "zk.undoGuard",
  id: "undo guard",
  observe: async () => ({ done: true, found: "nothing to do" }),
  apply: async () => undefined,
  async undo(work) {
    const { args } = work;
    // Without all the data, the destination was never opened.
    const zxid = work.resultIfAny(tail)?.zxid;
    const changes = zxid === undefined ? [] : await stopAndRead(work, zxid);
    if (changes?.length === 0) return;
    const where = formatServers({ servers: args.started });
    if (!changes) {
      throw new NeedsDecision(
        `${where}: found too few servers that can be stopped and whose logs can be read; expected enough to know that no ` +
          "client has written there. Nothing was undone. Bring the hosts back, and run the same command again. If they " +
          `are gone for good, make sure that they stay off, ${adviseDataLoss(args.to)}`,
      );
    }
    const kept = `${where}: clients have written there (${formatChanges(changes)}), so the move stays`;
    throw new CannotUndo([kept, ...(await startAgain(work))].join("\n"));
  },
});

/**
 * A server that does not start may be why the move has failed. The move stays all the same.
 * @returns the messages of what has failed
 */
async function startAgain({ world, args }: Work<Args>): Promise<string[]> {
  const failures: string[] = [];
  const note = (error: unknown) => {
    if (!(error instanceof MigrationError)) throw error;
    failures.push(error.message);
  };
  await Promise.all(args.started.map(({ name }) => startServer(world.host(name), args).catch(note)));
  await waitForLeader(world, args).catch(note);
  return failures;
}

/** @returns undefined if a write cannot be ruled out */
async function stopAndRead(
  { world, args }: Work<Args>,
  zxid: string,
): Promise<readonly string[] | undefined> {
  const hosts = args.started.map(({ name }) => world.host(name));
  const alone = args.servers.length === 1;
  const stop = async (host: HostAccess) => {
    try {
      await disableAndStop(host, { ...args, alone });
      return (await observeStopped(world, { host, port: args.clientPort })).done;
    } catch (error) {
      if (error instanceof MigrationError) return false;
      throw error;
    }
  };
  const quorum = quorumOf(args);
  const mayRun = (await Promise.all(hosts.map(stop))).filter((isStopped) => !isStopped);
  if (mayRun.length >= quorum) return undefined;
  return changesInEnsemble({ hosts, quorum }, (host) => changesAfter(host, args, { zxid }));
}
