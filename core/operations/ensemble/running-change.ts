/**
 * What `pulumi-zookeeper status` shows while another process is changing a managed ensemble: the step that it has reached, for how
 * long consumers have been unable to write, and whether a quorum serves, if a quorum should. Changes nothing, and takes no lock.
 */
import { ask, assumeIfUnknown } from "../../engine/ask";
import { reconstructRuns, type Run } from "../../engine/journal";
import { findLockHolder, type LocalCommandOptions } from "../../migration/session/lock-holder";
import { createDescriberFor } from "../../migration/session/match-arguments";
import {
  describeRunningOperation,
  measureSecondsSince,
  observeServing,
  type RunningOperation,
} from "../../migration/session/running";
import { readJournal } from "../../migration/session/unlocked-journal";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { Serving } from "../../zookeeper/observation/verify-serving";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { withQuickEnsembleRuntime } from "./ensemble-runtime";
import { changesServers, findExpectedQuorum } from "./expected-quorum";
import { listRunsSinceRebuild } from "./hold-consumers";

/**
 * @param options.isTarget whether the ensemble is the target of a migration that is not finalized
 * @returns undefined unless another process is working on the ensemble's hosts
 */
export function observeEnsembleOperation(
  args: EnsembleArgs,
  { isTarget = false, ...options }: LocalCommandOptions & { readonly isTarget?: boolean } = {},
): Promise<RunningOperation | undefined> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    const hosts = runtime.hostNames.map((name) => runtime.host(name));
    const lock = await findLockHolder([hosts], options);
    // A standby or a background recovery may hold the lock too, but neither changes the ensemble.
    if (lock?.rank !== "command") return undefined;

    const runs = await readRunsWithStepTexts(runtime);
    return {
      ...describeRunningOperation(lock, runs),
      writesPausedSeconds: measureConsumerPause(runs),
      serving: await observeQuorumIfExpected(runtime, args, { isTarget }),
    };
  });
}

/**
 * Reads the runs, or none if the journal is unreadable. The text that `status` shows for a step is rebuilt from the arguments. An
 * ensemble's runtime lacks the consumers' arguments, so only the runs that change servers get such texts.
 */
async function readRunsWithStepTexts(runtime: RuntimeContext): Promise<Run[]> {
  const entries = assumeIfUnknown(await ask(readJournal(runtime, runtime.hostNames)), []);
  const describeStep = createDescriberFor(runtime);
  return reconstructRuns(entries, (step, operation) =>
    changesServers(operation) ? describeStep(step, operation) : undefined,
  );
}

/**
 * Before a restart on older data, a run stops the consumers from writing. A later run rebuilds their state, and lets them write again.
 * So their pause began with the first stopping run since the last rebuild.
 * @returns seconds, or undefined if no consumer is paused
 */
function measureConsumerPause(runs: readonly Run[]): number | undefined {
  const [firstPausingRun] = listRunsSinceRebuild(runs);
  return measureSecondsSince(firstPausingRun?.begun);
}

/** @returns undefined if no quorum is expected now, or if that is unknown. `status` then says nothing about the quorum */
function observeQuorumIfExpected(
  runtime: RuntimeContext,
  args: EnsembleArgs,
  options: { readonly isTarget: boolean },
): Promise<Serving | undefined> {
  // `observeServing` takes a function, so that it can read the journals again before it reports an outage of a change that has moved on.
  return observeServing(async () => {
    const quorum = await findExpectedQuorum(runtime, args, options);
    return quorum.kind === "expected" ? quorum.members : undefined;
  });
}
