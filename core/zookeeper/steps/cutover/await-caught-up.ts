/**
 * Waits until the relay of a live move has caught up with `from`, and refuses the move if the lag stops shrinking. The wait can be
 * long, so it also runs the relay's periodic work and logs the progress.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Refusal } from "../../../engine/errors";
import { advise, SAME_COMMAND } from "../../../engine/remedy";
import type { Relay } from "../../relay/relay";
import { formatServers, type Ensemble } from "../../server/ensemble";
import { LagLogger, type ProgressSample } from "./replication-progress";

/** The lag, in transactions, at which the relay counts as caught up. It does not delay the cutover noticeably. */
const CAUGHT_UP_LAG_TXNS = 100;
const POLL_INTERVAL_MS = 100;
/** How long the relay may run without reducing its lag. */
const STALL_TIMEOUT_MS = 120_000;

/** @throws Refusal if the lag has stopped shrinking. If the relay fails, its error is thrown */
export async function awaitCaughtUp(
  relay: Relay,
  { from, log }: { readonly from: Ensemble; log(line: string): void },
): Promise<void> {
  // This promise rejects if the relay fails. That must not count as an unhandled rejection once this function has returned.
  const relayEnd = relay.waitUntilEnded();
  relayEnd.catch(() => {});

  const stallDetector = new StallDetector(relay);
  const logger = new LagLogger(log, sampleProgress(relay));
  for (let delayMs = 0; ; delayMs = POLL_INTERVAL_MS) {
    await Promise.race([relayEnd, sleep(delayMs)]);
    await runPeriodicWork(relay);

    const sample = sampleProgress(relay);
    if (isCaughtUp(relay, sample)) return;
    stallDetector.record(sample);
    if (stallDetector.isStalled(sample)) throw buildStallRefusal(relay, from, sample);
    logger.logIfDue(sample, stallDetector.smallestLag);
  }
}

function sampleProgress(relay: Relay): ProgressSample {
  return { ...relay.progress(), at: performance.now() };
}

async function runPeriodicWork(relay: Relay): Promise<void> {
  // Compare the logs of both ensembles before a server purges them.
  await relay.verifyIfDue();
  // Restart the destination's servers before they would delete container or TTL znodes by their own clock.
  await relay.expiryGuard.checkIfDue();
}

function isCaughtUp(relay: Relay, { behind }: ProgressSample): boolean {
  // Until the relay has found the destination's next transaction in the logs of `from`, a small lag means little, because the
  // log with that transaction may have been purged.
  if (!relay.hasFoundStart) return false;
  const isDestinationRestarting = relay.expiryGuard.isRestarting;
  return !isDestinationRestarting && behind <= CAUGHT_UP_LAG_TXNS;
}

/** Notices that the lag has not reached a new low for `STALL_TIMEOUT_MS`. */
class StallDetector {
  smallestLag = Infinity;
  private smallestLagAt = performance.now();

  constructor(private readonly relay: Relay) {}

  record({ behind, at }: ProgressSample): void {
    // The lag grows while the destination restarts, which is no sign of a slow relay. So a restart begins a new measurement.
    if (behind < this.smallestLag || this.relay.expiryGuard.hasRestartedSince(this.smallestLagAt)) {
      this.smallestLag = behind;
      this.smallestLagAt = at;
    }
  }

  isStalled({ at }: ProgressSample): boolean {
    return at > this.smallestLagAt + STALL_TIMEOUT_MS;
  }
}

function buildStallRefusal(relay: Relay, from: Ensemble, sample: ProgressSample): Refusal {
  const hasLeaderAnswered = relay.isReady;
  return hasLeaderAnswered ? buildTooSlowRefusal(sample) : buildNoLeaderRefusal(from);
}

function buildTooSlowRefusal({ behind }: ProgressSample): Refusal {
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
