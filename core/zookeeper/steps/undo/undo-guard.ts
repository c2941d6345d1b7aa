/**
 * The step that keeps an undo from losing writes that clients have made on the destination. It does nothing when the
 * move runs, and exists only for its undo, which the engine runs before all other undos, and before a run starts over.
 *
 * A move needs this guard if it starts its destination open to clients: by snapshot without a firewall, or on the
 * destination's own files. Any client that knows the addresses can then write there, whether declared or not. So the
 * guard stops the destination and reads its logs (`destination-writes.ts`). If a client has written, the move is past
 * its point of no return.
 */
import { z } from "zod";
import { askEach, selectConfirmed } from "../../../engine/ask";
import type { Loss } from "../../../engine/consent";
import type { Run } from "../../../engine/journal";
import type { Step } from "../../../engine/step";
import { describeDiscardedWrites } from "../../server/discarded-writes";
import { listServerNames, type Ensemble, type Server } from "../../server/ensemble";
import { defineEnsembleStep, zxidParam, type StepContextFor } from "../definition/define-step";
import type { MoveArgs, ReachableHosts } from "../definition/move";
import { namesParam } from "../definition/params";
import { toResultReader, type ResultReader } from "../definition/result-reader";
import { isReclaimedSinceSeed } from "../fence/reclaimed";
import { hasSeedOrNewerSnapshot } from "../seed/held-copy";
import { seed } from "../seed/seed";
import { tail } from "../tail/tail";
import {
  readWritesOnCopy,
  readWritesOnSurvivors,
  requireNoWritesOnSurvivors,
  stopAndRequireNoWrites,
} from "./destination-writes";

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
  observe: async () => ({ done: true, found: "nothing to do" }),
  apply: async () => undefined,
  undo: protectWrites,
});

async function protectWrites(context: Context): Promise<void> {
  const { runtime, run, ensemble } = context;
  const zxid = findStartZxid(context.params, context.resultIfAny);
  if (zxid === undefined) return;
  const guarded = ensemble.selectServers(context.params.servers);
  const survivors = await findSurvivorsOfReset(ensemble, guarded, context.resultIfAny);
  if (survivors) return requireNoWritesOnSurvivors({ runtime, run, ensemble, guarded: survivors, zxid });
  const seedName = context.resultIfAny(seed)?.name;
  await stopAndRequireNoWrites({ runtime, run, ensemble, guarded, zxid, seedName });
}

/** @returns undefined if the tail was not copied. The destination then never had all the data, and so was never opened */
function findStartZxid(
  guardParams: Context["params"] | undefined,
  readResult: ResultReader,
): string | undefined {
  return guardParams?.zxid ?? readResult(tail)?.zxid;
}

/**
 * If a quorum of an existing target was reset, its owner may be using those servers again, and they are left alone.
 * Only the others can still have what clients had written to the copy.
 * @returns those of `guarded` that were not reset, or undefined unless a quorum was
 */
async function findSurvivorsOfReset(
  destination: Ensemble,
  guarded: Pick<Ensemble, "servers">,
  readResult: ResultReader,
): Promise<Ensemble | undefined> {
  const seedName = readResult(seed)?.name;
  const reset = selectConfirmed(await askEach(destination.servers, (server) => wasReset(server, seedName)));
  if (!destination.includesQuorum(reset)) return undefined;
  const resetNames = listServerNames({ servers: reset });
  return destination.selectServers(listServerNames(guarded).filter((name) => !resetNames.includes(name)));
}

async function wasReset(server: Server, seedName: string | undefined): Promise<boolean> {
  if (!(await isReclaimedSinceSeed(server, seedName))) return false;
  if (seedName === undefined) return true;
  // A server also looks reclaimed if clients have written so much that the seed was purged. It then has a newer snapshot.
  const mayStillHaveCopy = await hasSeedOrNewerSnapshot(server, seedName);
  return !mayStillHaveCopy;
}

/** Whether the run has started its destination open to clients, which it does in the same stage as this guard. */
export function hasDestinationOpened({ has: isDoneInJournal }: Pick<Context, "has">): boolean {
  return isDoneInJournal(String(undoGuard.id));
}

/** Returns the loss that the user would have to accept in order to undo the run, if there is one. Stops no server. */
export async function predictDestinationLoss(run: Run, destination: Ensemble): Promise<Loss | undefined> {
  const guardParams = undoGuard.findParams(run.plan);
  const zxid = findStartZxid(guardParams, toResultReader(run));
  const hasGuardBegun = run.begunSteps.some(({ kind }) => kind === undoGuard.kind);
  if (zxid === undefined || !hasGuardBegun) return undefined;

  const guarded = destination.servers.filter(({ name }) => guardParams?.servers.includes(name));
  const survivors = await findSurvivorsOfReset(destination, { servers: guarded }, toResultReader(run));
  const servers = survivors?.servers ?? guarded;
  const seedName = toResultReader(run)(seed)?.name;
  const writes = survivors
    ? await readWritesOnSurvivors(survivors, zxid)
    : await readWritesOnCopy({ servers, quorum: destination.quorum }, { zxid, seedName });
  const hasNoWrites = writes.state === "absent";
  if (hasNoWrites) return undefined;
  return describeDiscardedWrites({ side: destination.side, servers }, zxid, run.id);
}
