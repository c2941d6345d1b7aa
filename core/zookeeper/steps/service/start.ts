/**
 * The step that starts one server, which counts as started when it answers. `await-quorum.ts` waits for a quorum once all
 * servers are started.
 *
 * The params are stored in plans as separate flags, of which these combinations occur:
 *
 * | the server is                                                     | flags                                |
 * | ----------------------------------------------------------------- | ------------------------------------ |
 * | a member of a managed ensemble, during a change                   | none, or `withoutData`               |
 * | the destination of a live move                                    | `isReplicating`                      |
 * | the destination of a move by snapshot                             | none, or `opens` if it is not closed |
 * | the destination of a rollback that copies nothing                 | `opens`, `ownFiles`                  |
 * | needed again, after an earlier run has left it stopped            | `servesOthers`                       |
 * | handed back to its owner, who installed it as an existing target  | `opens`, `servesOthers`              |
 */
import { z } from "zod";
import { listSteps, type Observation, type Plan, type Step } from "../../../engine/step";
import type { Ensemble, Server } from "../../server/ensemble";
import { observeStarted } from "../../server/start-server";
import { defineServerStep, type StepContextFor } from "../definition/define-step";
import { getStartStepId } from "../definition/step-ids";
import { getLeaseRemainingMs } from "../fence/freeze";
import { isReclaimed } from "../fence/reclaimed";
import { hasReplicatedCopy } from "../seed/held-copy";
import { seed } from "../seed/seed";

const params = z.object({
  /** Whether the server replicates the other ensemble. */
  isReplicating: z.boolean().optional(),
  /** Whether clients use the server from this start on, so that any firewall rule of an earlier move is removed. */
  opens: z.boolean().optional(),
  /** Whether the server starts on its own files rather than on a copy. This marks the plan, and changes no command. */
  ownFiles: z.boolean().optional(),
  /** Whether the server has lost its data, and will sync from the running members. This changes only the description. */
  withoutData: z.boolean().optional(),
  /** Whether the server also serves other clients, in which case the step is never undone. */
  servesOthers: z.boolean().optional(),
});

type StartOptions = z.output<typeof params>;
type Context = StepContextFor<typeof params, { readonly server: Server }>;

export function startStep(
  ensemble: Ensemble,
  { name }: Pick<Server, "name">,
  options: StartOptions = {},
): Step {
  const server = ensemble.server(name);
  return start.step({ server }, { id: getStartStepId(server), params: options, lasting: true });
}

/** Whether the plan is the rollback of last resort, which copies nothing from the other ensemble. */
export function startsOnOwnFiles(plan: Plan): boolean {
  return listSteps(plan).some((step) => step.kind === start.kind && step.params["ownFiles"]);
}

export const start = defineServerStep({
  kind: "zk.start",
  role: "restart",
  params,
  describe: ({ params: options }) => ({
    action: describeStart(options),
    // The engine undoes only a step that describes its undo, so a server with other clients is left running.
    undo: options.servesOthers ? undefined : "stop",
  }),
  observe: observeStart,
  apply: startServer,
  undo: stopUnlessReclaimed,
});

function describeStart({ ownFiles, withoutData }: StartOptions): string {
  if (ownFiles) return "start on its own files";
  if (withoutData) return "start without data, and sync from the others";
  return "start";
}

async function observeStart(context: Context): Promise<Observation<never>> {
  const started = await observeStarted(context.server);
  if (!started.done) return started;
  if (await isHandedBackDisabled(context)) return { done: false, found: "runs, but is disabled" };
  if (await isReplicaWithoutSeed(context)) return { done: false, found: "runs without the copied data" };
  return started;
}

/**
 * A move disables a server before it stops it, so after a failed stop the server runs but could never restart. If the
 * server is being handed back, this start is the last chance to enable it, so the step is applied although the server runs.
 */
async function isHandedBackDisabled({ server, params: { opens, servesOthers } }: Context): Promise<boolean> {
  const isHandedBack = opens && servesOthers;
  if (!isHandedBack) return false;
  return server.isDisabled();
}

/**
 * A replicating server may have lost its files and been restarted while the move was waiting. The step then counts as
 * reverted, so that the run starts over and copies the seed again.
 */
async function isReplicaWithoutSeed({
  server,
  params: { isReplicating },
  resultIfAny,
}: Context): Promise<boolean> {
  if (!isReplicating) return false;
  const seeded = resultIfAny(seed);
  if (!seeded) return false;
  return !(await hasReplicatedCopy(server, seeded.name));
}

function startServer({ server, params: { isReplicating, opens }, resultIfAny }: Context): Promise<void> {
  return server.start({
    opens,
    // While it replicates, the server must not delete container or TTL znodes by its own clock.
    suspendsExpiry: isReplicating && resultIfAny(seed)?.hasExpiring,
    // In a move by snapshot, the old servers are frozen for a limited time, and waiting beyond that is pointless.
    timeoutMs: getLeaseRemainingMs({ resultIfAny }),
  });
}

/** The owner of an existing target may have reset the server and taken it back since the start. It then keeps running. */
async function stopUnlessReclaimed(context: Context): Promise<void> {
  const { server } = context;
  if (await isReclaimed(server, context)) return;
  await server.stop({ disable: true });
}
