/**
 * The step of a live move that pauses writes and copies the last transactions. It ends with the servers of `from`
 * pinned: they are suspended, and no host resumes them by itself. `commit.ts` then opens the destination.
 * docs/internals/cutover.md has the safety rules.
 *
 * The step makes up to three attempts, each in two parts:
 *
 * 1. `prepare-attempt.ts` does whatever can be done while `from` still serves.
 * 2. `run-attempt.ts` freezes `from`, replays its last transactions on the destination, and pins it.
 *
 * The second part is aborted at its time limit (`pause-limit.ts`). That is a normal outcome: the same processes of
 * `from` serve on, with their sessions, and the next attempt follows.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import type { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { formatMs } from "../../../host/deadline";
import type { EnsemblePair } from "../../server/ensemble";
import { createAlwaysApplyObserver, defineMoveStep, type StepContextFor } from "../definition/define-step";
import type { MoveArgs, MoveFacts } from "../definition/move";
import type { SessionState } from "../definition/runtime";
import { getArmedFence } from "../fence/arm";
import { tail, tailResultSchema } from "../tail/tail";
import { computePauseLimitMs } from "./pause-limit";
import { pinResultSchema } from "./pin";
import { catchUpForAttempt, CutoverGivenUp, prepareEnsembles, type AttemptOptions } from "./prepare-attempt";
import { runAttempt } from "./run-attempt";
import { ensureRelay, relayParams } from "./running-relay";

export const MAX_CUTOVER_ATTEMPTS = 3;

/**
 * The least time between attempts. It lets the clients renew their sessions before the next freeze: their pings must
 * reach the leader, which collects them once per half tick.
 */
const RETRY_DELAY_MS = 3_000;

/** `relayParams` has the name of the donor. */
const paramsSchema = relayParams.extend({
  /** Whether the hosts of `from` proxy their client port to the destination after the commit. */
  forwards: z.boolean(),
});

/**
 * A move by snapshot does this work in two steps, and the result combines theirs: `tailResultSchema` has the last zxid
 * of each ensemble, and `pinResultSchema` says which servers were pinned, and when.
 */
const resultSchema = tailResultSchema.extend({
  ...pinResultSchema.shape,
  /** How long each aborted attempt paused writes, from its freeze to a confirmed write, in milliseconds. */
  abortedMs: z.array(z.number()),
  /** How many transactions since the seed were compared in the logs of both ensembles. */
  transactions: z.int(),
  /** Set if later sequential znodes get higher numbers on the destination. The comparison tolerates that one difference. */
  hasHigherChildVersions: z.literal(true).optional(),
});

type Context = StepContextFor<typeof paramsSchema, EnsemblePair>;

export function cutoverStep(move: MoveArgs, { donor }: MoveFacts): Step {
  return cutover.step(move, {
    params: { donor, forwards: move.route.forwards === true },
  });
}

export const cutover = defineMoveStep({
  kind: "zk.cutover",
  // This step takes the id of the step that copies the last transactions in a move by snapshot, and extends its result.
  // Later steps and runs thus find the last zxid in the same place, whichever strategy was used.
  id: tail.id,
  role: "copy",
  params: paramsSchema,
  result: resultSchema,
  describe: ({ from }) => ({
    action: `run the last checks, then pause the ${from.side} and copy its last writes, within the time limit`,
    verifies:
      "the logs of both ensembles have the same transactions since the first copy, in order and with the same effect",
  }),
  observe: createAlwaysApplyObserver("nothing is missing", "no cutover yet"),
  apply: attemptUntilPinned,
});

/** @throws CutoverGivenUp if all attempts were aborted */
async function attemptUntilPinned(context: Context) {
  const { runtime, from, to, params, log } = context;
  const relay = await ensureRelay(context);
  const abortedMs: number[] = [];
  // An earlier step has armed the fence: it has started, on each host of `from`, the watchdog that enforces the limit.
  let fence = getArmedFence(from, context);
  for (;;) {
    const limitMs = computePauseLimitMs(
      runtime.options.maxPauseSeconds,
      relay.sessions.findShortestTimeoutMs(),
    );
    const options = { fence, relay, to, forwards: params.forwards, limitMs, abortedMs, log };
    const logReaders = takePreparation(runtime.state, options) ?? (await prepareEnsembles(options));
    const attempt = await catchUpForAttempt(options, logReaders);
    const outcome = await runAttempt(context, attempt, limitMs);
    if (outcome.kind === "pinned") return { ...outcome.result, abortedMs };

    const { cause, pausedMs } = outcome;
    abortedMs.push(pausedMs);
    if (abortedMs.length === MAX_CUTOVER_ATTEMPTS) throw createAbortedError(cause, abortedMs);
    const count = `attempt ${abortedMs.length} of ${MAX_CUTOVER_ATTEMPTS}`;
    log(`cutover aborted (${count}) after a pause of ${formatMs(pausedMs)}: ${cause.text}`);

    await sleep(RETRY_DELAY_MS);
    // The abort has released the fences on the hosts, so the next attempt needs new ones.
    fence = await fence.rearm();
  }
}

/** Returns the readers of the logs, if the ensembles were prepared a moment ago for these very fences and this relay. */
function takePreparation(state: SessionState, { fence, relay }: AttemptOptions) {
  const prepared = state.preparedAhead;
  state.preparedAhead = undefined;
  if (!prepared?.deadline.remaining() || prepared.relay !== relay) return undefined;
  const hasSameFences = fence.names.every(
    (name) => prepared.fences[name]?.attempt === fence.fences[name]?.attempt,
  );
  return hasSameFences ? prepared.logReaders : undefined;
}

function createAbortedError(cause: MigrationError, abortedMs: readonly number[]): MigrationError {
  return new CutoverGivenUp(
    "cutover-aborted",
    `the cutover was aborted ${MAX_CUTOVER_ATTEMPTS} times, and paused writes for ${abortedMs.map(formatMs).join(", ")}. ` +
      `The last attempt: ${cause.text}\nIf the hosts are healthy but slow or far away, raise maxPauseSeconds.`,
    { cause },
  );
}
