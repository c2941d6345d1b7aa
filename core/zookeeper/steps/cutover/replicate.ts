/**
 * Replicates `from` to `to` in a live move, by starting the relay, which replays the transactions of `from` on `to`.
 * The step is done when the lag is small and the logs of both are equal so far. The relay keeps running until the
 * cutover.
 *
 * The relay also guards against expiry: it restarts servers of `to` before they would delete container or TTL znodes by
 * their own clock (`server/expiry.ts`). Replication is paused during such a restart (`expiryGuard.isRestarting`).
 */
import { setTimeout as pause } from "node:timers/promises";
import { z } from "zod";
import { Refusal } from "../../../engine/errors";
import { advise, SAME_COMMAND } from "../../../engine/remedy";
import type { Observation, Step } from "../../../engine/step";
import type { Relay, RelayProgress } from "../../relay/relay";
import { formatServers, type Ensemble, type EnsemblePair } from "../../server/ensemble";
import { defineMoveStep, type StepContextFor } from "../definition/define-step";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { endRelay, ensureRelay, getRunningRelay, relayParams } from "./running-relay";

export function replicateStep(move: MoveArgs, facts: MoveFacts): Step {
  return replicate.step(move, {
    host: facts.reachableTo[0],
    params: { donor: facts.donor },
    startsAgain: true,
  });
}

/**
 * Checks the relay right before `from` is frozen. The relay may have failed while the writers were pausing, and is
 * then restarted, or the move refused, while `from` still serves.
 */
export function checkReplicationStep(move: MoveArgs, facts: MoveFacts): Step {
  return replicate.step(move, {
    id: "check replication",
    host: facts.reachableTo[0],
    params: { donor: facts.donor, again: true },
  });
}

/** The lag, in transactions, at which the relay counts as caught up. It does not delay the cutover noticeably. */
const CAUGHT_UP_LAG_TXNS = 100;
/**
 * The largest lag at which the step still counts as done, about a second or two of work. Clients keep writing, so the
 * relay may fall behind again after catching up; the cutover replays the rest.
 */
const MAX_CUTOVER_LAG_TXNS = 1_000;
const POLL_INTERVAL_MS = 100;
const LOG_INTERVAL_MS = 1_000;
/** How long the relay may run without reducing its lag. */
const STALL_TIMEOUT_MS = 120_000;

/** The step runs twice: to begin replicating, and then with `again`, as the check right before the freeze. */
const replicateParams = relayParams.extend({ again: z.boolean().optional() });

type Context = StepContextFor<typeof replicateParams, EnsemblePair>;

export const replicate = defineMoveStep({
  kind: "zk.replicate",
  id: "replicate",
  role: "copy",
  params: replicateParams,
  describe: ({ params }) =>
    params.again
      ? { action: "check that replication is live" }
      : {
          action: `replicate from ${params.donor} until caught up, and compare the logs`,
          undo: "stop replicating",
        },
  async observe({ runtime, params }) {
    const relay = getRunningRelay(runtime);
    if (!relay) return { done: false, found: "not replicating" };
    return params.again ? observeLagBeforeFreeze(relay) : observeLag(relay);
  },
  apply: (context) => (context.params.again ? catchUpBeforeFreeze(context) : beginReplicating(context)),
  undo: ({ runtime }) => endRelay(runtime),
});

function observeLag(relay: Relay): Observation<never> {
  const { behind } = relay.progress();
  const done = behind <= MAX_CUTOVER_LAG_TXNS && !relay.expiryGuard.isRestarting;
  return { done, found: `${behind} transactions behind` };
}

/** Once the step is done, the freeze is next, so from then on the relay keeps its lag as small as it can. */
function observeLagBeforeFreeze(relay: Relay): Observation<never> {
  const observation = observeLag(relay);
  if (observation.done) relay.prepareForCutover();
  return observation;
}

async function beginReplicating(context: Context): Promise<void> {
  const relay = await ensureRelay(context, { guardsExpiry: true });
  await catchUpAndCompareLogs(relay, context);
}

async function catchUpBeforeFreeze(context: Context): Promise<void> {
  const relay = await ensureRelay(context, { guardsExpiry: true });
  // No server of `to` may be restarted this close to the cutover.
  await relay.expiryGuard.disableAfterChecks();
  await catchUpAndCompareLogs(relay, context);
}

async function catchUpAndCompareLogs(relay: Relay, context: Context): Promise<void> {
  await awaitCaughtUp(relay, context);
  // Comparing the logs takes time, in which the relay may fall behind again.
  await relay.verify({ onProgress: createComparisonLogger(context.log) });
  await awaitCaughtUp(relay, context);
}

/** Polls the relay until its lag is small, and logs the progress. @throws Refusal if the lag has stopped shrinking */
async function awaitCaughtUp(
  relay: Relay,
  { from, log }: { readonly from: Ensemble; log(line: string): void },
): Promise<void> {
  const relayEnd = relay.waitUntilEnded();
  // If the relay fails, `relayEnd` rejects, and the race below throws that error. A failure after this function has
  // returned must not count as unhandled.
  relayEnd.catch(() => {});
  let smallestLag = { behind: Infinity, at: performance.now() };
  let lastLogged = { ...relay.progress(), at: performance.now() };
  for (;;) {
    await Promise.race([relayEnd, pause(POLL_INTERVAL_MS)]);
    await relay.verifyIfDue();
    await relay.expiryGuard.checkIfDue();
    const now = performance.now();
    const progress = relay.progress();
    const isReplaying = relay.hasFoundStart && !relay.expiryGuard.isRestarting;
    if (isReplaying && progress.behind <= CAUGHT_UP_LAG_TXNS) return;
    // The lag grows while the destination restarts, which is no sign of a slow relay.
    if (progress.behind < smallestLag.behind || relay.expiryGuard.hasRestartedSince(smallestLag.at))
      smallestLag = { behind: progress.behind, at: now };
    const isStalled = now > smallestLag.at + STALL_TIMEOUT_MS;
    if (isStalled) throw relay.isReady ? buildTooSlowRefusal(progress) : buildNoLeaderRefusal(from);
    if (now < lastLogged.at + LOG_INTERVAL_MS) continue;
    log(formatProgress(lastLogged, { ...progress, at: now }, smallestLag.behind));
    lastLogged = { ...progress, at: now };
  }
}

function createComparisonLogger(log: (line: string) => void): (transactions: number) => void {
  let loggedAt = performance.now();
  return (transactions) => {
    if (performance.now() < loggedAt + LOG_INTERVAL_MS) return;
    loggedAt = performance.now();
    log(`comparing the logs of both ensembles: ${transactions} transactions are equal`);
  };
}

type ProgressSample = Pick<RelayProgress, "behind" | "replayed"> & {
  /** The time of the sample, in milliseconds. */
  readonly at: number;
};

/**
 * Returns a line such as `18592 transactions behind, 8000 a second, about 3 s left`. The estimate uses the rate at
 * which the lag shrinks, which is lower than the relay's throughput because clients keep writing.
 * @param smallestLag the smallest lag so far. Above it no time is estimated, because a lag that shrinks for a while and
 *   grows again during each comparison of the logs may never reach zero
 */
export function formatProgress(before: ProgressSample, now: ProgressSample, smallestLag = Infinity): string {
  const seconds = (now.at - before.at) / 1000;
  const catchUpRate = (before.behind - now.behind) / seconds;
  const replayRate = Math.round((now.replayed - before.replayed) / seconds);
  const timeLeft =
    catchUpRate > 0 && now.behind <= smallestLag
      ? `, about ${Math.ceil(now.behind / catchUpRate)} s left`
      : "";
  return `${now.behind} transactions behind, ${replayRate} a second${timeLeft}`;
}

function buildTooSlowRefusal({ behind }: RelayProgress): Refusal {
  return new Refusal([
    {
      code: "live-relay-too-slow",
      where: "replication",
      message:
        `replication is ${behind} transactions behind, and has not caught up for ${STALL_TIMEOUT_MS / 1000} s. ` +
        "Clients write faster than their writes can be replicated.",
      fix: "Run the same command again when the write load is lower, or set strategy: snapshot on the migration, which pauses writes while it copies the data.",
    },
  ]);
}

function buildNoLeaderRefusal(from: Ensemble): Refusal {
  return new Refusal([
    {
      code: "live-origin-without-leader",
      where: formatServers(from),
      message:
        `no leader of the ${from.side} has answered within ${STALL_TIMEOUT_MS / 1000} s, so there is nothing to ` +
        "replicate from.",
      ...advise`Bring back the hosts and start the servers that are down, and run ${SAME_COMMAND} again.`,
    },
  ]);
}
