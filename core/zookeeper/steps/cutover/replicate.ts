/**
 * The step that replicates `from` to `to` in a live move. A plan contains it twice:
 *
 * - The _start_ starts the relay, waits until the lag is small, and compares the logs of both ensembles so far. The relay then
 *   keeps running in the background until the cutover.
 * - The _final check_ runs right before `from` is frozen. If the relay has failed or fallen behind meanwhile, it is restarted or
 *   awaited, or the move is refused, while `from` still serves.
 *
 * Between the two, the relay's _expiry guard_ is active. It restarts servers of `to` before they would delete container or TTL
 * znodes by their own clock (`server/expiry.ts`), and pauses replication for each such restart.
 */
import { z } from "zod";
import { defineProblem, Refusal } from "../../../engine/errors";
import { advise, SAME_COMMAND } from "../../../engine/remedy";
import type { Observation, Step } from "../../../engine/step";
import type { Relay } from "../../relay/relay";
import type { SessionTable } from "../../relay/sessions";
import type { EnsemblePair } from "../../server/ensemble";
import { defineMoveStep, type StepContextFor } from "../definition/define-step";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { awaitCaughtUp } from "./await-caught-up";
import { ComparisonLogger } from "./replication-progress";
import { endRelay, ensureRelay, getRunningRelay, relayParams } from "./running-relay";

/**
 * The largest lag at which the step still counts as done, about a second or two of work. Clients keep writing, so the
 * relay may fall behind again after catching up; the cutover replays the rest.
 */
const MAX_CUTOVER_LAG_TXNS = 1_000;

const paramsSchema = relayParams.extend({
  /** True for the final check, and absent for the start. */
  again: z.boolean().optional(),
});

type Context = StepContextFor<typeof paramsSchema, EnsemblePair>;

/** Plans the start. */
export function replicateStep(move: MoveArgs, facts: MoveFacts): Step {
  return replicate.step(move, {
    host: facts.reachableTo[0],
    params: { donor: facts.donor },
    // The relay ends with this process. This flag makes the engine come back to this step when it resumes the run.
    startsAgain: true,
  });
}

/** Plans the final check. */
export function checkReplicationStep(move: MoveArgs, facts: MoveFacts): Step {
  return replicate.step(move, {
    id: "check replication",
    host: facts.reachableTo[0],
    params: { donor: facts.donor, again: true },
  });
}

export const replicate = defineMoveStep({
  kind: "zk.replicate",
  id: "replicate",
  role: "copy",
  params: paramsSchema,
  describe({ params: { donor, again: isFinalCheck } }) {
    if (isFinalCheck) return { action: "check that replication is live" };
    return {
      action: `replicate from ${donor} until caught up, and compare the logs`,
      undo: "stop replicating",
    };
  },
  async observe({ runtime, params: { again: isFinalCheck } }) {
    const relay = getRunningRelay(runtime);
    if (!relay) return { done: false, found: "not replicating" };
    const observation = observeLag(relay);
    // The freeze follows the final check, so the relay must now keep its lag as small as it can. That is switched on here, because
    // the engine skips `apply` if the check is done at once, as it usually is. It also disables the expiry guard.
    if (isFinalCheck && observation.done) relay.prepareForCutover();
    return observation;
  },
  apply(context) {
    const { again: isFinalCheck } = context.params;
    return isFinalCheck ? catchUpBeforeFreeze(context) : startReplicating(context);
  },
  undo: ({ runtime }) => endRelay(runtime),
});

function observeLag(relay: Relay): Observation<never> {
  const { behind } = relay.progress();
  const isPausedByExpiryGuard = relay.expiryGuard.isRestarting;
  return {
    done: behind <= MAX_CUTOVER_LAG_TXNS && !isPausedByExpiryGuard,
    found: `${behind} transactions behind`,
  };
}

async function startReplicating(context: Context): Promise<void> {
  const relay = await ensureRelay(context, { guardsExpiry: true });
  await catchUpAndCompareLogs(relay, context);
  requireBrokersKeepSessions(relay.sessions, context.to.side);
}

/**
 * The cutover ends the session of each Kafka broker that has registered since the seed (`relay/sessions.ts`). A cluster
 * tolerates that for one broker, but several could be all the replicas of a partition. A new seed keeps their sessions.
 */
export function requireBrokersKeepSessions({ endingAtCutover }: SessionTable, side: string): void {
  if (endingAtCutover.size > 1) throw new Refusal([brokersRestartedProblem(side, endingAtCutover.size)]);
}

export const brokersRestartedProblem = defineProblem(
  "live-brokers-restarted",
  (side: string, count: number) => ({
    where: side,
    message: `${count} Kafka brokers have restarted since the data was copied there, and would all lose their sessions at the cutover.`,
    ...advise`Let the brokers run undisturbed, and run ${SAME_COMMAND} again, which copies the data again.`,
  }),
);

async function catchUpBeforeFreeze(context: Context): Promise<void> {
  const relay = await ensureRelay(context);
  // If this is still the relay of the start, it has an expiry guard. No server of `to` may restart this close to the cutover.
  await relay.expiryGuard.disableAfterChecks();
  await catchUpAndCompareLogs(relay, context);
}

async function catchUpAndCompareLogs(relay: Relay, context: Context): Promise<void> {
  await awaitCaughtUp(relay, context);
  const logger = new ComparisonLogger(context.log);
  await relay.verify({ onProgress: (transactions) => logger.logIfDue(transactions) });
  // Comparing the logs takes time, in which the relay may have fallen behind again.
  await awaitCaughtUp(relay, context);
}
