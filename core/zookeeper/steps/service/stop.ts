/**
 * Stops one server. If its ensemble is left for good, the server is also kept from starting again: what it wrote after
 * its files were copied would be lost.
 */
import { z } from "zod";
import { HostUnreachable, ifReachable, MigrationError } from "../../../engine/errors";
import type { Observation, Step } from "../../../engine/step";
import type { ContextOf } from "../definition/define-step";
import {
  defineServerStep,
  isAhead,
  nameParam,
  NOT_YET,
  stepIdParam,
  zxidParam,
} from "../definition/define-step";
import { enableByHand } from "../../server/disable";
import { namesIn, observersIn, type Server, type Ensemble } from "../../server/ensemble";
import { hasBackup } from "../../server/data/backup";
import { stage } from "../seed/stage";
import { isQuorumDown, servesWithQuorum, waitForLeader } from "../../server/quorum";
import { restartMember } from "../../server/start-order";
import { PATIENCE_MS } from "../../server/stopped";

const params = z.object({
  /** What the reviewer is told of the server. */
  note: z
    .string()
    .regex(
      /^(leader|follower|standalone|no quorum|no answer|or whichever leads then|last zxid 0x[\da-f]+|its data is replaced)$/,
    )
    .optional(),
  /** Id of a step. Once that step is done, this host may be out of reach, as long as the other servers are down. */
  mayBeLostAfter: stepIdParam.optional(),
  /** Whether to kill its process, as a power cut does, before the stop command runs. Used when clients wait. */
  kill: z.boolean().optional(),
  /** Whether it runs for other clients, too. Then an undo starts it again. */
  servesOthers: z.boolean().optional(),
  /** Whether its ensemble is left for good. */
  disable: z.boolean().optional(),
  observers: z.array(nameParam),
});

type How = Omit<z.output<typeof params>, "observers">;
type Context = ContextOf<typeof params, { readonly server: Server }>;

/** The server may start again when its host boots. So we keep checking until the plan itself starts it. */
export function stopStep(ensemble: Ensemble, { name }: Pick<Server, "name">, how: How): Step {
  const server = ensemble.server(name);
  return stop.step(
    { server },
    {
      id: stopId(server),
      params: { ...how, observers: observersIn(server.ensemble) },
      ...(how.disable ? { lasting: true } : { holdsUntil: `start ${name}` }),
    },
  );
}

/**
 * Stops one server of the ensemble that is left, and keeps it from starting again. Undoing this starts it, and
 * waits for a leader once a majority is started.
 */
export function fenceStep(ensemble: Ensemble, server: Pick<Server, "name">, how: How = {}): Step {
  return stopStep(ensemble, server, { ...how, disable: true });
}

export function stopId({ name }: Pick<Server, "name">): string {
  return `stop ${name}`;
}

export const stop = defineServerStep({
  kind: "zk.stop",
  role: "fence",
  params,
  /** The last zxid of the server. The step that copies its files checks that they reach this far. */
  result: z.object({ zxid: zxidParam.optional() }),
  describe: ({ params: { note, disable, servesOthers } }) => ({
    action: note === undefined ? "stop" : `stop (${note})`,
    undo: disable || servesOthers ? "start" : undefined,
  }),
  observe: stayedStopped,
  async apply({ server, run, params: { disable, kill } }) {
    const { dataDir, dataLogDir } = server.ensemble;
    // A run that starts over stops servers that hold its own copy. No supervisor may restart them on it.
    const disables = disable === true || (await hasBackup(server.host, { dataDir, dataLogDir, run }));
    const [answer] = await Promise.all([server.status({ quick: true }), disables && server.disable()]);
    await server.stop({ kill, detach: disable });
    return answer.kind === "serving" ? { zxid: answer.zxid.toString() } : {};
  },
  async undo(context) {
    const { server, run } = context;
    const { disable } = context.params;
    const { dataDir, dataLogDir, servers, commandsOn } = server.ensemble;
    try {
      if (!disable && (await hasBackup(server.host, { dataDir, dataLogDir, run })))
        throw new MigrationError(
          "undo-start-before-restore",
          `${server.name}: not started, because its own version-2 is not restored yet.`,
        );
      const staged = context.resultIfAny(stage)?.lastZxid;
      await restartMember(server, {
        findPeers: () => findRestartablePeers(context),
        expectedZxid: disable && staged !== undefined ? BigInt(staged) : undefined,
      });
    } catch (error) {
      if (!disable || !(error instanceof HostUnreachable)) throw error;
      const byHand = `${enableByHand({ dataDir, dataLogDir, alone: servers.length === 1 })} && ${commandsOn(server.name).start}`;
      throw new HostUnreachable(error.host, {
        code: "undo-start-host-unreachable",
        reason: error.reason,
        fix: `${error.fix} Then start its server there:\n  ${byHand}`,
      });
    }
    await waitForLeader(ensembleIn(context));
  },
  // One server may be missing if the others serve. Its host may be gone for good.
  canSkipUndo: (context) => servesWithQuorum(ensembleIn(context)),
  // An unreachable server may have restarted, but it cannot accept writes while the others deny it a quorum.
  async canResumeWithoutHost(context) {
    const { mayBeLostAfter } = context.params;
    return mayBeLostAfter !== undefined && context.has(mayBeLostAfter) && isQuorumDown(ensembleIn(context));
  },
});

async function stayedStopped(context: Context): Promise<Observation<never>> {
  const { server, applied, say } = context;
  const { kill, disable } = context.params;
  if (kill && isAhead(context)) return NOT_YET;
  const [now, isDisabled] = await Promise.all([
    server.observeStopped(kill ? PATIENCE_MS.cutover : PATIENCE_MS.step),
    disable && server.isDisabled(),
  ]);
  if (!now.done || !disable || isDisabled) return now;
  if (!applied) return { done: false, found: "stopped, but free to start: it may have run since" };
  // For example because its disk cannot be written. That must not keep anybody from rolling back.
  say("stopped, but it could not be kept from starting again: make sure that nobody starts it");
  return now;
}

/** A server whose folders still hold the run's copy must not be started as a peer. */
async function findRestartablePeers(context: Context): Promise<Ensemble> {
  const ensemble = ensembleIn(context);
  if (context.params.disable) return ensemble;
  const backup = { dataDir: ensemble.dataDir, dataLogDir: ensemble.dataLogDir, run: context.run };
  const holdsCopy = await Promise.all(
    ensemble.servers.map(({ host }) => ifReachable(hasBackup(host, backup))),
  );
  return ensemble.only(
    namesIn(ensemble).filter((name, index) => name === context.server.name || holdsCopy[index] === false),
  );
}

function ensembleIn({ server, params: { observers } }: Context) {
  return server.ensemble.with({ observers });
}
