/**
 * Freezes `from` for a move by snapshot: suspends its servers under a lease, after which their hosts resume them. The lease
 * has to cover the start of the destination, so it is much longer than that of a live cutover, which freezes the servers
 * itself (`cutover/cutover.ts`).
 */
import { z } from "zod";
import { throwIfCancelled } from "../../../engine/cancellation";
import type { Step } from "../../../engine/step";
import { findHighestZxid } from "../../protocol/srvr";
import {
  createAlwaysApplyObserver,
  defineMoveStep,
  nameParam,
  zxidParam,
  type StepContext,
} from "../definition/define-step";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { namesParam } from "../definition/params";
import { getArmedFence } from "./arm";
import { STRAGGLER_TIMEOUT_MS } from "./ensemble-fence";

export function freezeStep(move: MoveArgs, facts: MoveFacts): Step {
  const { donor, leaseSeconds, isOriginClosable = false } = facts;
  return freeze.step(move, {
    host: donor,
    params: { donor, leaseSeconds, fromIsClosable: isOriginClosable },
  });
}

export const freeze = defineMoveStep({
  kind: "zk.freeze",
  id: "freeze",
  role: "fence",
  params: z.object({
    donor: nameParam,
    leaseSeconds: z.number().positive(),
    /**
     * Whether a firewall could keep clients out of `from`. This step does not use it. It is recorded here for a later
     * rollback, which cannot find that out from the stopped servers.
     */
    fromIsClosable: z.boolean(),
  }),
  result: z.object({
    frozen: namesParam,
    /** The epoch of each frozen server that has one. */
    epochs: z.record(nameParam, zxidParam),
    /** The highest zxid that a server reported just before the freeze. The copied logs must reach it. */
    zxid: zxidParam.optional(),
    frozenAt: z.iso.datetime(),
    expiresAt: z.iso.datetime(),
  }),
  describe: ({ from, params }) => ({
    action: `freeze the ${from.side}; it thaws by itself after ${params.leaseSeconds} s unless the move is ready to commit`,
  }),
  observe: createAlwaysApplyObserver("frozen", "not frozen yet"),
  async apply(context) {
    const { donor, leaseSeconds } = context.params;
    const fence = getArmedFence(context.from, context);
    const zxid = findHighestZxid(await context.from.selectServers(fence.names).status({ quick: true }));
    throwIfCancelled(context.cancelled);
    const frozenAt = new Date();
    const leaseMs = leaseSeconds * 1000;
    const frozen = await fence.freeze({
      leaseMs,
      leader: donor,
      drain: async (_server, { epoch }) => epoch,
      // Only the donor, whose log is copied, must freeze here. `tail/drain-voters.ts` later reads the logs of the other
      // frozen servers, and decides whether they are enough.
      isEnough: (names) => names.includes(donor),
      graceMs: STRAGGLER_TIMEOUT_MS.serving,
    });
    const epochs: Record<string, string> = {};
    for (const [name, epoch] of frozen) if (epoch !== undefined) epochs[name] = String(epoch);
    const expiresAt = new Date(frozenAt.getTime() + leaseMs).toISOString();
    return {
      frozen: [...frozen.keys()],
      epochs,
      zxid: zxid?.toString(),
      frozenAt: frozenAt.toISOString(),
      expiresAt,
    };
  },
});

/**
 * Returns how long a step may still wait for the destination. Waiting beyond the lease is pointless, because the pin would
 * be refused. The wall clock is used, because the freeze may have been journaled by another process.
 * @returns infinity if the run has not frozen `from`
 */
export function getLeaseRemainingMs({ resultIfAny }: Pick<StepContext<unknown>, "resultIfAny">): number {
  const expiresAt = resultIfAny(freeze)?.expiresAt;
  return expiresAt ? Math.max(MIN_WAIT_MS, Date.parse(expiresAt) - new Date().getTime()) : Infinity;
}

/**
 * The least time that a step gets, even after the lease. An interrupted run must be finished if clients have already
 * written to the destination, and may then resume long after its freeze.
 */
const MIN_WAIT_MS = 10_000;
