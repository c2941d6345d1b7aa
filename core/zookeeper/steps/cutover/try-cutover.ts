/**
 * Arms the fences on the hosts of `from` and prepares an attempt ahead of the cutover, without freezing a server. A standby does that
 * to prove that its cutover could begin (`operations/migration/trial.ts`). A move does it before it stops any writers, so that they
 * do not wait for it.
 */
import { z } from "zod";
import { runUntilEnough } from "../../../engine/enough";
import type { Step } from "../../../engine/step";
import { Deadline } from "../../../host/deadline";
import type { Ensemble } from "../../server/ensemble";
import { releaseFence } from "../../server/fence/fence";
import { createAlwaysApplyObserver, defineMoveStep } from "../definition/define-step";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { replaceFence } from "../fence/arm";
import { EnsembleFence, STRAGGLER_TIMEOUT_MS } from "../fence/ensemble-fence";
import { computePauseLimitMs } from "./pause-limit";
import { catchUpForAttempt, prepareEnsembles, type AttemptOptions } from "./prepare-attempt";
import { ensureRelay, relayParams } from "./running-relay";

/** @throws MigrationError if the cutover would not begin */
export async function tryCutover(
  from: Ensemble,
  options: Omit<AttemptOptions, "fence" | "abortedMs">,
): Promise<void> {
  const fence = await armEveryServer(from);
  try {
    const attemptOptions = { ...options, fence, abortedMs: [] };
    await catchUpForAttempt(attemptOptions, await prepareEnsembles(attemptOptions));
  } finally {
    await release(fence);
  }
}

export function prepareCutoverAheadStep(move: MoveArgs, { donor }: MoveFacts): Step {
  return prepareCutoverAhead.step(move, { params: { donor, forwards: move.route.forwards === true } });
}

/** The steps `zk.arm` and `zk.cutover` take over what this step has prepared, unless that is too old by then. */
export const prepareCutoverAhead = defineMoveStep({
  kind: "zk.prepareCutover",
  id: "prepare cutover",
  role: "prepare",
  params: relayParams.extend({ forwards: z.boolean() }),
  describe: () => ({ action: "prepare the cutover before any writer stops", undo: "stop its timers" }),
  observe: createAlwaysApplyObserver("prepared", "not prepared yet"),
  async apply(context) {
    const { runtime, from, to, params, log } = context;
    const relay = await ensureRelay(context);
    const limitMs = computePauseLimitMs(
      runtime.options.maxPauseSeconds,
      relay.sessions.findShortestTimeoutMs(),
    );
    const fence = await armEveryServer(from);
    try {
      const logReaders = await prepareEnsembles({
        fence,
        relay,
        to,
        forwards: params.forwards,
        limitMs,
        abortedMs: [],
        log,
      });
      runtime.state.preparedAhead = {
        fences: fence.fences,
        relay,
        logReaders,
        deadline: new Deadline(MAX_PREPARATION_AGE_MS),
      };
    } catch (error) {
      await release(fence);
      throw error;
    }
  },
  async undo({ runtime: { state }, from }) {
    const fences = state.preparedAhead?.fences;
    state.preparedAhead = undefined;
    // A fence that is only armed affects no server, and ends by itself. So a later process, which does not know it, may leave it.
    if (fences) await release(new EnsembleFence(from, fences));
  },
});

/** If the user's `pause` takes longer, everything is checked and prepared again. */
const MAX_PREPARATION_AGE_MS = 20_000;

async function armEveryServer(from: Ensemble): Promise<EnsembleFence> {
  // No subset counts as enough to stop waiting for the others.
  const { results } = await runUntilEnough(from.servers, replaceFence, {
    isEnough: () => false,
    graceMs: STRAGGLER_TIMEOUT_MS.serving,
  });
  return new EnsembleFence(from, Object.fromEntries([...results].map(([{ name }, armed]) => [name, armed])));
}

async function release(fence: EnsembleFence): Promise<void> {
  await fence.run(fence.names, ({ endpoint }, attempt) => releaseFence(endpoint, attempt), {
    graceMs: STRAGGLER_TIMEOUT_MS.serving,
  });
}
