/**
 * Stops one server. If its ensemble is left for good, the server is also kept from starting again: what it wrote after
 * its files were copied would be lost.
 */
import { HostUnreachable, ifReachable, MigrationError } from "../../engine/errors";
import type { Observation, Step } from "../../engine/step";
import type { Work } from "../define-step";
import { defineStep } from "../define-step";
import { askSrvr } from "../ask";
import { isKeptDown, disableServer, enableByHand, type StoppedServer } from "../disable";
import type { Server, Side } from "../side";
import { hasBackup } from "../snapshot/backup";
import { isQuorumDown, servesWithQuorum, waitForLeader } from "./quorum";
import { serviceOf, type Service } from "./service";
import { startServer } from "./start-server";
import { stopServer } from "./stop-server";
import { observeStopped, PATIENCE_MS } from "./stopped";

interface Args extends Service {
  /** All servers of its ensemble. */
  readonly servers: readonly Server[];
  /** Id of a step. Once that step is done, this host may be out of reach, as long as the other servers are down. */
  readonly mayBeLostAfter?: string;
  readonly atOnce?: boolean;
}

export interface Stopped {
  /** The last zxid of the server. The step that copies its files checks that they reach this far. */
  readonly zxid?: string;
}

interface Stop {
  readonly says: string;
  readonly mayBeLostAfter?: string;
  /**
   * Whether to kill its process, as a power cut does, before the stop command runs. Used when clients wait. @default
   * false
   */
  readonly atOnce?: boolean;
}

/** The server may start again when its host boots. So we keep checking until the plan itself starts it. */
export function stopStep(side: Side, server: Server, { says, ...how }: Stop): Step {
  return stop.step({
    id: stopId(server),
    host: server.name,
    args: { ...serviceOf(side), servers: side.servers, ...how },
    says,
    holdsUntil: `start ${server.name}`,
  });
}

/**
 * Stops one server of the ensemble that is left, and keeps it from starting again. Undoing this starts it, and
 * waits for a leader once a majority is started.
 */
export function fenceStep(side: Side, server: Server, how: Stop): Step {
  const { holdsUntil: _, ...step } = stopStep(side, server, how);
  return { ...step, undo: "start", lasting: true };
}

export function stopId({ name }: Server): string {
  return `stop ${name}`;
}

export const stop = defineStep<Args, Stopped>({
  kind: "zk.stop",
  observe: stayedStopped,
  async apply({ step, host, args }) {
    const [answer] = await Promise.all([
      askSrvr({ host, port: args.clientPort }),
      step.lasting && disableServer(host, stoppedOf(args)),
    ]);
    await stopServer(host, args, { atOnce: args.atOnce });
    return answer.kind === "serving" ? { zxid: answer.zxid.toString() } : {};
  },
  async undo({ step, world, host, args, run }) {
    try {
      if (!step.lasting && (await hasBackup(host, { ...args, run })))
        throw new MigrationError(`${host.name}: not started, because its own version-2 is not restored yet.`);
      await startServer(host, args);
    } catch (error) {
      if (!step.lasting || !(error instanceof HostUnreachable)) throw error;
      const byHand = `${enableByHand(stoppedOf(args))} && ${args.start}`;
      throw new HostUnreachable(
        error.host,
        error.reason,
        `${error.fix} Then start its server there: ${byHand}`,
      );
    }
    await waitForLeader(world, args);
  },
  // One server may be missing if the others serve. Its host may be gone for good.
  canSkipUndo: ({ world, args }) => servesWithQuorum(world, args),
});

async function stayedStopped({
  step,
  world,
  host,
  args,
  has,
  applied,
  say,
}: Work<Args>): Promise<Observation<never>> {
  const patienceMs = args.atOnce ? PATIENCE_MS.cutover : PATIENCE_MS.step;
  const looked = observeStopped(world, { host, port: args.clientPort }, patienceMs);
  const now = await ifReachable(looked);
  // For servers that nobody can see, it is enough that they cannot serve by themselves.
  const mayBeLost = args.mayBeLostAfter !== undefined && has(args.mayBeLostAfter);
  if (!now && mayBeLost && (await isQuorumDown(world, args)))
    return { done: true, found: "out of reach, and the others are down", outOfReach: true };
  if (!now?.done || !step.lasting || (await isKeptDown(host, stoppedOf(args)))) return looked;
  if (!applied) return { done: false, found: "stopped, but free to start: it may have run since" };
  // For example because its disk cannot be written. That must not keep anybody from rolling back.
  say("stopped, but it could not be kept from starting again: make sure that nobody starts it");
  return now;
}

function stoppedOf(args: Args): StoppedServer {
  return { ...args, alone: args.servers.length === 1 };
}
