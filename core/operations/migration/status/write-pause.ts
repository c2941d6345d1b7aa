/**
 * Reports a write pause that an unfinished operation has left, for `status` and the preview. The journal says whether there may
 * be one, and the hosts confirm it. No server that may be frozen is asked, because it would never answer.
 */
import { ask, askEach, RETHROW_FAILED, selectUnconfirmed } from "../../../engine/ask";
import { advise, OR, RECOVER, restore, UP, type Advice } from "../../../engine/remedy";
import { getRecordedEnsemble } from "../../../migration/inputs/sides";
import { toDeclaredConsumers, type MigrationContext } from "../../../migration/state/context";
import { readPauses, type WritePause } from "../../../migration/state/write-pause";
import { observeWrites } from "../../../migration/verification/verification";
import { createFinding, type Finding } from "../../../zookeeper/observation/verify-serving";
import { readFence } from "../../../zookeeper/server/fence/fence";

/** @returns a critical finding that names the way out, or undefined if writes are not paused */
export async function observeWritePause(context: MigrationContext): Promise<Finding | undefined> {
  const { args, history } = context;
  const { current: pause, undeclaredConsumers } = readPauses(history, toDeclaredConsumers(args));
  if (!pause || !(await isPauseConfirmed(context, pause))) return undefined;

  // Of frozen servers, the journal's own headline says only that writes may be paused. The hosts have confirmed the pause by now.
  const headline =
    pause.cause === "frozen servers"
      ? `WRITES ARE PAUSED: an unfinished cutover has suspended the servers of the ${history.active} ${pause.stateLabel}`
      : pause.headline;
  return createFinding("critical", `${headline}.`, adviseEndingPause(pause, undeclaredConsumers));
}

/** False if the hosts show that the pause in the journal has ended, or will end by itself. */
async function isPauseConfirmed(context: MigrationContext, pause: WritePause): Promise<boolean> {
  switch (pause.cause) {
    case "consumers":
      // The journal is right about consumers that are stopped or not repointed.
      return true;
    case "servers": {
      // A destination may serve before its commit is recorded. The last lines of a failed run make the same observation.
      const writes = await ask(observeWrites(context));
      // `silent` lists the forwarded addresses at which clients get no answer, and is absent if there are none.
      return (
        writes.state === "unknown" || writes.value.state !== "serving" || writes.value.silent !== undefined
      );
    }
    case "frozen servers":
      return isQuorumPinned(context);
  }
}

/**
 * Whether too many servers of the active side are pinned for the others to form a quorum. A frozen server thaws by itself when
 * its lease ends, unless it is pinned.
 */
export async function isQuorumPinned({ runtime, history }: MigrationContext): Promise<boolean> {
  const { voters, quorum } = getRecordedEnsemble(runtime, history.runs, history.active);
  const fences = await askEach(voters.servers, ({ endpoint }) => readFence(endpoint), RETHROW_FAILED);
  const possiblyUnpinned = selectUnconfirmed(fences, (fence) => fence?.state === "pinned");
  return possiblyUnpinned.length < quorum;
}

function adviseEndingPause(pause: WritePause, [undeclared]: readonly string[]): Advice {
  // Nothing can resume a consumer until it is declared again. This names the first, and `pulumi up` would refuse with a list of all.
  const up =
    undeclared === undefined ? UP : advise`${UP}, with ${restore(`consumers.${undeclared}`)} declared`;
  if (pause.nextCommand !== "recover") return advise`Run ${up}.`;
  return advise`Start no server by hand. First run ${RECOVER}, which resumes writes on the ensemble that has the data.
    ${OR}Then run pulumi cancel if the stack is locked, and ${up}.`;
}
