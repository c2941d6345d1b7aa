/**
 * Lets a move end the pause of waiting consumers itself, right after its cutover and before its clean-up. It runs each one's
 * repointing until the writers have resumed, from the facts that the move was planned with, and leaves that run unfinished. The
 * consumer's own resource resumes the run, which checks the files and connections again, and does the rest.
 *
 * This is only a shortcut. If it fails or is killed, the consumer's resource finds an interrupted repointing like any other, and
 * decides what the failure means.
 */
import { diffConfigFiles } from "../../../consumers/config-files";
import type { ConsumerState } from "../../../consumers/driver";
import { MigrationError } from "../../../engine/errors";
import type { Route } from "../../../engine/route";
import { buildConsumerMove } from "../../../migration/declared-consumers";
import { isReleasedByMove } from "../../../migration/plan/consumer-stages";
import { buildRepointPlan } from "../../../migration/prepare/repoint";
import type { MigrationSession } from "../../../migration/session/open";
import { getProcessState, toHandOverKey } from "../../../migration/session/process-state";

/** Plans the repointings now, and returns the function that runs them after the cutover. */
export function prepareRelease(
  session: MigrationSession,
  { route, consumers }: { readonly route: Route; readonly consumers: readonly ConsumerState[] },
): () => Promise<void> {
  const { args, runtime, progress } = session;
  const repointings = consumers
    .filter((state) => isReleasedByMove(buildConsumerMove(args, state, route)))
    .map((state) => ({
      name: state.consumer.name,
      plan: buildRepointPlan(args, state, route),
      diffs: diffConfigFiles(state.files, buildConsumerMove(args, state, route)),
    }));

  return async () => {
    const { handOvers } = getProcessState();
    runtime.state.hasJustCommitted = true;
    for (const { name, plan, diffs } of repointings) {
      const key = toHandOverKey(runtime, name);
      handOvers.set(key, { plan, diffs });
      try {
        const { id } = await session.run(plan, { stopsAfterRelease: true });
        handOvers.set(key, { plan, diffs, released: { run: id, state: runtime.state } });
      } catch (error) {
        if (!(error instanceof MigrationError) || session.lost.aborted) throw error;
        progress.log(`${name} is not repointed yet, and is tried again after the clean-up: ${error.text}`);
      }
    }
    // A later repointing in this session, such as that of a rollback, must look at the hosts.
    runtime.state.hasJustCommitted = false;
    runtime.state.stagedEdits.clear();
  };
}
