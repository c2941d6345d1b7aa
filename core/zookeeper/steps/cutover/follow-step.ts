/**
 * Lets one ensemble follow the other live. The step is done when almost nothing is missing there. The relay
 * continues during the next steps, until the cutover.
 */
import { setTimeout as pause } from "node:timers/promises";
import { z } from "zod";
import { ifReachable, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineMoveStep } from "../definition/define-step";
import { observersIn, knowsContainers } from "../../server/ensemble";
import { isQuorumDown } from "../../server/quorum";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { namesParam } from "../definition/params";
import { tail } from "../tail/tail";
import type { RelayProgress } from "../../relay/relay";
import { endRelay, ensureRelay, relayParams, runningRelay } from "./running";

export function followStep(move: MoveArgs, facts: MoveFacts): Step {
  return followOrigin.step(move, {
    host: facts.reachableTo[0],
    params: paramsOf(move, facts),
    startsAgain: true,
  });
}

/**
 * Runs right before the followed ensemble stops. The writers may have taken long to pause, and the relay may have failed
 * meanwhile. Then it is started again, or refused, while that one still serves.
 */
export function stillFollowsStep(move: MoveArgs, facts: MoveFacts): Step {
  return followOrigin.step(move, {
    id: "check replication",
    host: facts.reachableTo[0],
    params: { ...paramsOf(move, facts), again: true },
  });
}

function paramsOf({ from, to }: MoveArgs, { donor }: MoveFacts) {
  return { donor, knowsContainers: knowsContainers(to), fromObservers: observersIn(from) };
}

/** In transactions. So few do not delay the cutover noticeably. */
const NEXT_TO_NOTHING = 100;
/**
 * In transactions: the work of a second or two. The writers continue, so the relay may fall behind again. It
 * catches up at the cutover.
 */
const SOON_BROUGHT = 1_000;
const LOOK_EVERY_MS = 100;
const SAY_EVERY_MS = 1_000;
/** How long the relay may go on without catching up any further. */
const PATIENCE_MS = 120_000;

export const followOrigin = defineMoveStep({
  kind: "zk.replicate",
  id: "replicate",
  role: "copy",
  params: relayParams.extend({ fromObservers: namesParam, again: z.boolean().optional() }),
  describe: ({ params }) =>
    params.again
      ? { action: "make sure that it still follows" }
      : { action: `follow ${params.donor} live until nothing is missing`, undo: "stop following" },
  async observe({ runtime, from, to, params, resultIfAny }) {
    // Clients may have written there since the cutover. Following is no longer possible, and no longer needed.
    if (resultIfAny(tail)) return { done: true, found: "past the cutover" };
    const relay = runningRelay(runtime);
    if (!relay) return { done: false, found: "not followed" };
    const { behind } = relay.progress();
    const done = behind <= SOON_BROUGHT && !relay.isSuspending;
    if (done && params.again) {
      await Promise.all([...from.servers, ...to.servers].map(({ host }) => ifReachable(host.warmUp())));
      relay.hurry();
    }
    return { done, found: `${behind} transactions behind` };
  },
  async apply(context) {
    const { params, say } = context;
    const from = context.from.with({ observers: params.fromObservers });
    const relay = await ensureRelay(context);
    const failed = relay.ended();
    failed.catch(() => {});
    let nearest = { behind: Infinity, at: performance.now() };
    let said = { ...relay.progress(), at: performance.now() };
    for (;;) {
      await Promise.race([failed, pause(LOOK_EVERY_MS)]);
      const now = performance.now();
      const progress = relay.progress();
      if (relay.isReady && !relay.isSuspending && progress.behind <= NEXT_TO_NOTHING) return;
      // The run continues after the fence, so the rest is in the log.
      if (!relay.isReady && (await isQuorumDown(from))) return;
      if (progress.behind < nearest.behind || relay.isSuspending)
        nearest = { behind: progress.behind, at: now };
      if (now > nearest.at + PATIENCE_MS) throw tooSlow(progress);
      if (now < said.at + SAY_EVERY_MS) continue;
      say(formatProgress(said, { ...progress, at: now }));
      said = { ...progress, at: now };
    }
  },
  undo: ({ runtime }) => endRelay(runtime),
});

type Seen = Pick<RelayProgress, "behind" | "verified"> & { /** In milliseconds. */ readonly at: number };

/**
 * `18592 transactions behind, 8000 a second, about 3 s left`. The writers continue, so the relay catches up more slowly
 * than it relays.
 */
export function formatProgress(before: Seen, now: Seen): string {
  const seconds = (now.at - before.at) / 1000;
  const nearer = (before.behind - now.behind) / seconds;
  const rate = Math.round((now.verified - before.verified) / seconds);
  const left = nearer > 0 ? `, about ${Math.ceil(now.behind / nearer)} s left` : "";
  return `${now.behind} transactions behind, ${rate} a second${left}`;
}

function tooSlow({ behind }: RelayProgress): Refusal {
  return new Refusal([
    {
      code: "live-relay-too-slow",
      where: "relay",
      found: `${behind} transactions behind, and not fewer for ${PATIENCE_MS / 1000} s: clients write faster than it can be relayed`,
      expected: "an ensemble that catches up",
      fix: "Run the same command again when less is written, or use strategy snapshot.",
    },
  ]);
}
