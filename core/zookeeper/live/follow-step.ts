/**
 * Lets the destination follow the origin live. The step is done when almost nothing is missing there. The relay
 * continues during the next steps, until the switch.
 */
import { setTimeout as pause } from "node:timers/promises";
import { Refusal } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep } from "../define-step";
import { isQuorumDown } from "../service/quorum";
import type { Side } from "../side";
import { targetsOf, type MoveArgs, type MoveFacts } from "../snapshot/move";
import { stage } from "../snapshot/stage";
import { tail } from "../snapshot/tail";
import type { RelayProgress } from "./relay";
import { endRelay, leaderFollowed, runningRelay, startRelay, type Joinable, type Relaying } from "./running";

export function followStep(desired: MoveArgs, facts: MoveFacts): Step {
  return followOrigin.step({
    host: targetsOf(facts)[0] ?? "ops",
    args: relayingOf(desired, facts),
    says: `follow ${facts.from.name} live until nothing is missing`,
    undo: "stop following",
    startsAgain: true,
  });
}

/**
 * Runs right before the origin stops. The writers may have taken long to pause, and the relay may have failed
 * meanwhile. Then it is started again, or refused, while the origin still serves.
 */
export function stillFollowsStep(desired: MoveArgs, facts: MoveFacts): Step {
  return followOrigin.step({
    id: "still follows",
    host: targetsOf(facts)[0] ?? "ops",
    args: relayingOf(desired, facts),
    says: "make sure that it still follows",
  });
}

/** What all steps of the relay need. */
export function relayingOf({ origin, destination }: MoveArgs, { from }: MoveFacts): Relaying {
  return {
    origin: joinableOf(origin),
    destination: joinableOf(destination),
    version: destination.version ?? "3.4.5",
    from: from.name,
  };
}

function joinableOf({ servers, clientPort, dataDir, dataLogDir }: Side): Joinable {
  return { servers, clientPort, dataDir, dataLogDir };
}

/** In transactions. So few do not delay the switch noticeably. */
const NEXT_TO_NOTHING = 100;
/**
 * In transactions: the work of a second or two. The writers continue, so the destination may fall behind again. It
 * catches up at the switch.
 */
const SOON_BROUGHT = 1_000;
/**
 * In transactions. So many are read from the log in a moment. After hours of following, all of them would have to be
 * read, unless the place is looked up again.
 */
const SOON_READ = 20_000;
const LOOK_EVERY_MS = 100;
const SAY_EVERY_MS = 1_000;
/** How long the relay may go on without catching up any further. */
const PATIENCE_MS = 120_000;

export const followOrigin = defineStep<Relaying>({
  kind: "zk.follow",
  id: "follow",
  async observe({ world, resultIfAny }) {
    // Clients may have written there since the switch. Following is no longer possible, and no longer needed.
    if (resultIfAny(tail)) return { done: true, found: "switched over" };
    const progress = runningRelay(world)?.progress();
    if (!progress) return { done: false, found: "not followed" };
    const { behind, toReread } = progress;
    return {
      done: behind <= SOON_BROUGHT && toReread <= SOON_READ,
      found: `${behind} transactions behind`,
    };
  },
  async apply({ world, args, result, say }) {
    const relay = runningRelay(world) ?? (await startRelay(world, args, BigInt(result(stage).lastZxid)));
    const failed = relay.ended();
    failed.catch(() => {});
    let nearest = { behind: Infinity, at: performance.now() };
    let said = { ...relay.progress(), at: performance.now() };
    for (;;) {
      await Promise.race([failed, pause(LOOK_EVERY_MS)]);
      const now = performance.now();
      const progress = relay.progress();
      if (relay.isReady && progress.behind <= NEXT_TO_NOTHING)
        return relay.prepareFinish(leaderFollowed(relay, args));
      // The run continues after the fence, so the rest is in the log.
      if (!relay.isReady && (await isQuorumDown(world, args.origin))) return;
      if (progress.behind < nearest.behind) nearest = { behind: progress.behind, at: now };
      if (now > nearest.at + PATIENCE_MS) throw tooSlow(progress);
      if (now < said.at + SAY_EVERY_MS) continue;
      say(formatProgress(said, { ...progress, at: now }));
      said = { ...progress, at: now };
    }
  },
  undo: ({ world }) => endRelay(world),
});

type Seen = Pick<RelayProgress, "behind" | "proven"> & { /** In milliseconds. */ readonly at: number };

/**
 * `18592 transactions behind, 8000 a second, about 3 s left`. The writers continue, so the relay catches up more slowly
 * than it relays.
 */
export function formatProgress(before: Seen, now: Seen): string {
  const seconds = (now.at - before.at) / 1000;
  const nearer = (before.behind - now.behind) / seconds;
  const rate = Math.round((now.proven - before.proven) / seconds);
  const left = nearer > 0 ? `, about ${Math.ceil(now.behind / nearer)} s left` : "";
  return `${now.behind} transactions behind, ${rate} a second${left}`;
}

function tooSlow({ behind }: RelayProgress): Refusal {
  return new Refusal([
    {
      where: "relay",
      found: `${behind} transactions behind, and not fewer for ${PATIENCE_MS / 1000} s: clients write faster than it can be relayed`,
      expected: "an ensemble that catches up",
      fix: "Run the same command again when less is written, or use strategy snapshot.",
    },
  ]);
}
