/**
 * Arms one server of the ensemble that a move abandons, so that `ensemble-fence.ts` can later freeze (suspend) it for
 * the cutover. Arming does not affect the server. The work on the host is `armFence` in `server/fence/fence.ts`, which
 * starts the watchdogs that resume a frozen server if the write pause exceeds its limit.
 *
 * The later steps that freeze the server and pin it (disable it for good) have no undo of their own. The undo of this
 * step reverses them too: it releases the fence, which resumes a frozen server, and restarts the server if it was
 * killed.
 */
import { z } from "zod";
import { ask, isConfirmed } from "../../../engine/ask";
import { HostUnreachable, MigrationError, Refusal } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import { getOppositeSide } from "../../../engine/operation";
import type { Step } from "../../../engine/step";
import { isLoopback, readOwnAddresses, toRecordedAddress } from "../../../host/addresses";
import { addressMovedProblem } from "../../../host/taken-addresses";
import { enableForStart } from "../../server/closed";
import { toManualStartError } from "../../server/disable";
import type { Ensemble, Server } from "../../server/ensemble";
import { armedFenceSchema, armFence, releaseFence, type ArmedFence } from "../../server/fence/fence";
import { hasServingQuorum, waitForLeader } from "../../server/quorum";
import { restartMember } from "../../server/restart-member";
import { createAlwaysApplyObserver, defineServerStep, type StepContext } from "../definition/define-step";
import { seed } from "../seed/seed";
import { EnsembleFence } from "./ensemble-fence";

export function armStep(server: Server): Step {
  return arm.step({ server }, { id: getArmStepId(server), params: {} });
}

export const arm = defineServerStep({
  kind: "zk.arm",
  role: "prepare",
  result: z.object({
    /** Absent if the server could not be armed. The freeze decides whether enough servers are armed. */
    fence: armedFenceSchema.optional(),
    /**
     * Set if the server was stopped when it was armed, but nothing prevented its start. The pin later disables every
     * server, and releasing the fence enables only those that were running, so the undo has to enable this one itself.
     */
    isDownButEnabled: z.boolean().optional(),
  }),
  describe: () => ({ action: "start the timers that limit the pause", undo: "thaw or start" }),
  observe: createAlwaysApplyObserver("armed", "not armed yet"),
  async apply({ runtime, server, log }) {
    await refuseAddressesOfDestination(server, runtime.ensemble(getOppositeSide(server.ensemble.side)));
    try {
      const fence = await replaceFence(server);
      return fence.isRunning ? { fence } : { fence, isDownButEnabled: !(await server.isDisabled()) };
    } catch (error) {
      if (!(error instanceof MigrationError)) throw error;
      log(`continuing without this server: ${error.text}`);
      return {};
    }
  },
  async undo({ server, step, resultIfAny }): Promise<void> {
    const { ensemble } = server;
    const seedZxid = resultIfAny(seed)?.lastZxid;
    const { fence, isDownButEnabled } = resultIfAny(arm, step.id) ?? {};
    try {
      await releaseFence(server.endpoint);
      if (isDownButEnabled) await enableForStart(server);
      // Only a server that ran before the move has to run again.
      if (!fence?.isRunning) return;
      const expectedZxid = seedZxid === undefined ? undefined : BigInt(seedZxid);
      await restartMember(server, { peers: ensemble, expectedZxid });
    } catch (error) {
      throw error instanceof HostUnreachable ? toManualStartError(server, error) : error;
    }
    await waitForLeader(ensemble);
  },
  // The undo may skip a server, whose host may be gone for good, if the other servers form a quorum.
  canSkipUndo: ({ server }) => hasServingQuorum(server.ensemble),
});

/** Returns the fence that the arm steps of this run have prepared. */
export function getArmedFence(
  from: Ensemble,
  { resultIfAny }: Pick<StepContext<unknown>, "resultIfAny">,
): EnsembleFence {
  const fences: Record<string, ArmedFence> = {};
  for (const server of from.servers) {
    const fence = resultIfAny(arm, getArmStepId(server))?.fence;
    if (fence) fences[server.name] = fence;
  }
  return new EnsembleFence(from, fences);
}

/** Like {@link getArmedFence}, for a run that is read from the journal. */
export function readArmedFence(from: Ensemble, run: Pick<Run, "results">): EnsembleFence {
  return getArmedFence(from, { resultIfAny: (source, id) => source.findResult(run, id) });
}

function getArmStepId({ name }: Server): string {
  return `arm ${name}`;
}

/**
 * Arms a server. An earlier run whose undo could not reach this host may have left a fence, so that is released first.
 */
export async function replaceFence(server: Server): Promise<ArmedFence> {
  await releaseFence(server.endpoint);
  return armFence(server);
}

/**
 * Refuses if this host now holds the IP address of a server of the destination, for example because somebody has moved
 * that address. The preflight has checked the same, but copying the data may have taken an hour since. If the host's
 * addresses cannot be read, nothing is refused here.
 */
async function refuseAddressesOfDestination({ name, host }: Server, to: Ensemble): Promise<void> {
  const ownAddresses = await ask(readOwnAddresses(host));
  const taken = to.servers
    .map((owner) => ({ address: toRecordedAddress(host, owner.address), owner: owner.name, holder: name }))
    .filter(
      ({ address }) =>
        !isLoopback(address) && isConfirmed(ownAddresses, (addresses) => addresses.has(address)),
    );
  if (taken.length > 0) throw new Refusal(taken.map(addressMovedProblem));
}
