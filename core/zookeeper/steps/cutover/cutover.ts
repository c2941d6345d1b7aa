/**
 * The part of a live cutover that can be aborted. `commit.ts` then opens the destination, and docs/internals/cutover.md lists
 * the safety rules. An attempt is prepared while `from` serves (`prepare-attempt.ts`), and then pauses writes:
 *
 * 1. Freeze: suspend the servers of `from`, under a lease after which their hosts resume them.
 * 2. Drain: read the rest of their logs, and have the relay replay it on the destination.
 * 3. Pin: stop the servers for good, while the logs of both ensembles are proved equal.
 *
 * An attempt has `maxPauseSeconds`. The hosts enforce that limit themselves, so it holds if this process dies. An aborted
 * attempt is a normal outcome: the same processes serve on, with their sessions, and the cutover is tried again.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { throwIfCancelled } from "../../../engine/cancellation";
import { MigrationError, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { Deadline, formatMs } from "../../../host/deadline";
import { formatZxid } from "../../protocol/files/file-name";
import { getEpoch, getZxidCounter } from "../../protocol/files/zxid-order";
import { mergeLogTails } from "../../relay/log-tail";
import type { Ensemble, EnsemblePair, Server } from "../../server/ensemble";
import type { FrozenFiles } from "../../server/fence/fence";
import { awaitConfirmedWrite } from "../../server/probe";
import { createAlwaysApplyObserver, defineMoveStep, type StepContextFor } from "../definition/define-step";
import type { MoveArgs, MoveFacts } from "../definition/move";
import type { SessionState } from "../definition/runtime";
import { getArmedFence } from "../fence/arm";
import { tail, tailResultSchema } from "../tail/tail";
import { pinResultSchema } from "./pin";
import { CutoverGivenUp, prepareAttempt, READY_TIMEOUT_MS, type PreparedAttempt } from "./prepare-attempt";
import { ensureRelay, relayParams } from "./running-relay";

export const MAX_CUTOVER_ATTEMPTS = 3;

/**
 * The least time between attempts. It lets the clients renew their sessions before the next freeze: their pings must
 * reach the leader, which collects them once per half tick.
 */
const RETRY_DELAY_MS = 3_000;

/** An aborted attempt could not reach a quorum of the servers that it may have pinned. */
export class PinNotReleased extends MigrationError {
  constructor({ side }: Ensemble, failures: readonly MigrationError[]) {
    const summary = `the cutover was aborted, but the suspended servers of the ${side} could not be resumed.`;
    super("cutover-not-released", [summary, ...failures.map(({ text }) => text)].join("\n"), {
      cause: failures[0],
    });
  }
}

const paramsSchema = relayParams.extend({ forwards: z.boolean() });

const resultSchema = tailResultSchema.extend({
  ...pinResultSchema.shape,
  /** How long each aborted attempt paused writes, from its freeze to a confirmed write, in milliseconds. */
  abortedMs: z.array(z.number()),
  /** How many transactions since the seed were compared in the logs of both ensembles. */
  transactions: z.int(),
  /** Set if the comparison found the difference that `protocol/compare-txns.ts` tolerates as `higher child version`. */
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
  const limitMs = runtime.options.maxPauseSeconds * 1000;
  const relay = await ensureRelay(context);
  const abortedMs: number[] = [];
  let fence = getArmedFence(from, context);
  for (;;) {
    const attempt = await prepareAttempt({
      fence,
      relay,
      to,
      forwards: params.forwards,
      limitMs,
      abortedMs,
      log,
    });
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

type AttemptOutcome =
  | { readonly kind: "pinned"; readonly result: Omit<z.output<typeof resultSchema>, "abortedMs"> }
  /** `from` accepts writes again, and another attempt may succeed. */
  | { readonly kind: "aborted"; readonly cause: MigrationError; readonly pausedMs: number };

/**
 * Pauses writes for one attempt. If anything fails, it first resumes the servers of `from`.
 * @throws if another attempt is pointless: the failure is permanent, or `from` has not confirmed a write again
 */
async function runAttempt(
  context: Context,
  attempt: PreparedAttempt,
  limitMs: number,
): Promise<AttemptOutcome> {
  const { runtime, from } = context;
  throwIfCancelled(context.cancelled);
  const frozenAt = new Date();
  const deadline = new Deadline(limitMs);
  context.reportWrites?.("paused", frozenAt);
  try {
    const pinResult = await freezeDrainAndPin(attempt, deadline, runtime.state);
    return { kind: "pinned", result: { ...pinResult, frozenAt: frozenAt.toISOString() } };
  } catch (error) {
    const resumedAt = await abortAttempt(attempt, runtime.state);
    if (resumedAt) context.reportWrites?.("resumed", resumedAt);
    if (!mayBeTransient(error)) throw error;
    if (!resumedAt) throw createNotResumedError(error, from, new Date().getTime() - frozenAt.getTime());
    return { kind: "aborted", cause: error, pausedMs: resumedAt.getTime() - frozenAt.getTime() };
  }
}

/** A refusal means that the ensembles have diverged, and an error of another class is a bug. No further attempt cures either. */
function mayBeTransient(error: unknown): error is MigrationError {
  return error instanceof MigrationError && !(error instanceof Refusal);
}

/** Runs the part of an attempt during which writes are paused. @throws MigrationError if it has to be aborted */
async function freezeDrainAndPin(attempt: PreparedAttempt, deadline: Deadline, state: SessionState) {
  const { fence, relay, checkpoint, verifiedZxid, tails } = attempt;
  const withinLimit = <Result>(what: string, work: Promise<Result>) =>
    deadline.race(
      work,
      () =>
        new MigrationError(
          "cutover-timeout",
          `the write pause reached its limit: ${formatMs(deadline.ms)} passed while ${what}. This cutover attempt is aborted. If every attempt ends this way, raise maxPauseSeconds.`,
        ),
    );

  const drained = await withinLimit(
    "the servers were being frozen",
    fence.freeze({
      leaseMs: deadline.ms,
      leader: checkpoint.leader,
      readFrom: ({ name }) => tails.get(name)?.position,
      drain: (server, files) => drainServer(attempt, server, files),
    }),
  );
  requireCheckpointLogged(attempt, [...drained.keys()]);

  const transactions = mergeLogTails(drained.values(), getEpoch(checkpoint.zxid), verifiedZxid);
  await withinLimit("the last transactions were being replayed", relay.replayTail(transactions));

  // Two checks run at the same time as the pin, so they do not lengthen the pause. If one fails, the abort takes the
  // pin back. `verifyTail` completes the proof that the data is equal. `confirmCommitted` checks once more that the
  // destination works, because after the commit a broken destination would mean an outage.
  const pinnedAt = new Date().toISOString();
  state.isInPinWindow = true;
  const [pinned, compared] = await withinLimit(
    "the servers were being stopped for good",
    Promise.all([fence.pin([...drained.keys()]), relay.verifyTail(transactions), relay.confirmCommitted()]),
  );
  return {
    fences: fence.fences,
    pinned,
    pinnedAt,
    lastZxid: relay.lastSubmitted.toString(),
    zxid: relay.destinationZxid.toString(),
    transactions: compared.transactions,
    hasHigherChildVersions: compared.hasHigherChildVersions || undefined,
  };
}

async function drainServer({ checkpoint, tails }: PreparedAttempt, server: Server, files: FrozenFiles) {
  const logTail = tails.get(server.name);
  if (!logTail)
    throw new MigrationError(
      "drain-not-prepared",
      `${server.name}: its transaction log could not be read before the write pause. Check SSH access to this host, and its dataLogDir.`,
    );
  return logTail.drain(files, getEpoch(checkpoint.zxid));
}

/**
 * Guards against reading the wrong directory. The checkpoint, the last zxid that was replayed before the freeze, is
 * committed, so every quorum has logged it. If no drained log reaches it, those are not the logs that the servers
 * write. A zxid whose counter is 0 only marks the start of an epoch, and is in no log.
 */
function requireCheckpointLogged(
  { checkpoint: { zxid }, tails }: PreparedAttempt,
  drained: readonly string[],
): void {
  if (getZxidCounter(zxid) === 0n || drained.some((name) => (tails.get(name)?.lastZxid ?? 0n) >= zxid))
    return;
  throw new MigrationError(
    "drain-log-behind",
    `${drained.join(", ")}: the cutover cannot copy the last writes, because these servers' logs end before ${formatZxid(zxid)}, which is committed. Check that the dataLogDir argument names the directory where these servers write their transaction logs, and run the same command again.`,
  );
}

/**
 * Resumes the servers of `from`. A server serves again before its release request has returned, so the test write that
 * measures the end of the pause runs at the same time.
 * @returns when `from` confirmed a write again, if it did
 * @throws PinNotReleased if pinned servers could not be released. They never resume by themselves, so no write is
 *   awaited
 */
async function abortAttempt(
  { fence, checkpoint }: PreparedAttempt,
  state: SessionState,
): Promise<Date | undefined> {
  const probing = new AbortController();
  const release = async () => {
    const failures = await fence.release(checkpoint.leader);
    if (failures.length > 0 && state.isInPinWindow) throw new PinNotReleased(fence.ensemble, failures);
  };
  const [resumedAt] = await Promise.all([
    awaitConfirmedWrite(fence.ensemble.voters.servers, READY_TIMEOUT_MS, probing.signal),
    release(),
  ]).finally(() => probing.abort());
  state.isInPinWindow = false;
  return resumedAt;
}

function createNotResumedError(cause: MigrationError, from: Ensemble, waitedMs: number): MigrationError {
  return new MigrationError(
    "cutover-not-resumed",
    `the cutover was aborted, and the ${from.side} had confirmed no write ${formatMs(waitedMs)} after its servers were suspended. The attempt: ${cause.text}\nThe ${from.side} may be electing a leader. Run pulumi-zookeeper status, and pulumi-zookeeper recover if writes are still paused.`,
    { cause },
  );
}

function createAbortedError(cause: MigrationError, abortedMs: readonly number[]): MigrationError {
  return new CutoverGivenUp(
    "cutover-aborted",
    `the cutover was aborted ${MAX_CUTOVER_ATTEMPTS} times, and paused writes for ${abortedMs.map(formatMs).join(", ")}. ` +
      `The last attempt: ${cause.text}\nIf the hosts are healthy but slow or far away, raise maxPauseSeconds.`,
    { cause },
  );
}
