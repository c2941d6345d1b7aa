/**
 * Detects whether a repointed consumer's files still name the right ensemble. The check reuses the `observe` of the
 * repointing's steps, so a file has drifted exactly if `up` would change it.
 */
import { editsIn } from "../../consumers/driver";
import { MigrationError } from "../../engine/errors";
import type { HandlerContext } from "../../engine/step";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { History } from "../state/history";
import { repointStages } from "../plan/consumer-stages";
import { handlers } from "../session/handlers";
import type { Wanted } from "../plan/repoint";
import { routeAfterMove } from "../state/route";

export interface Drift {
  /** One line for each file that was modified after the repointing. */
  readonly changed: readonly string[];
  /** The hosts of the modified files. */
  readonly hosts: readonly string[];
  /** Hosts whose file could not be checked, and why, one line each. */
  readonly unseen: readonly string[];
}

export const NO_DRIFT: Drift = { changed: [], hosts: [], unseen: [] };

/** @param wanted `to` is the side that the consumer should work with */
export async function readDrift(
  runtime: RuntimeContext,
  { consumer, migration, to }: Wanted,
  history: History,
): Promise<Drift> {
  // A consumer that was never repointed has no expected configuration.
  if (!history.lastRepointing(consumer.name)) return NO_DRIFT;
  const edits = editsIn(repointStages(migration, { consumer }, routeAfterMove(migration, history, to)));
  const looked = await Promise.all(
    edits.map(async (step): Promise<{ changed?: string; unseen?: string }> => {
      try {
        const observation = await handlers[step.kind]?.observe({ ...ALONE, step, runtime });
        return observation?.done === false
          ? {
              changed: `${observation.where ?? step.host} was changed since it was repointed: ${observation.found}`,
            }
          : {};
      } catch (error) {
        if (error instanceof MigrationError)
          return { unseen: `${step.host} could not be checked: ${error.message}` };
        throw error;
      }
    }),
  );
  return {
    changed: looked.flatMap(({ changed }) => changed ?? []),
    hosts: edits.flatMap(({ host }, index) => (looked[index]?.changed === undefined ? [] : [host])),
    unseen: looked.flatMap(({ unseen }) => unseen ?? []),
  };
}

/** The context for observing a step outside a run. */
const ALONE: Omit<HandlerContext<RuntimeContext>, "step" | "runtime"> = {
  run: "",
  applied: false,
  result: (id) => {
    throw new Error(`no run, and so no result of ${id}`);
  },
  has: () => false,
  say: () => undefined,
};
