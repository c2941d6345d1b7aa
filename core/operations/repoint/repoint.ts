/**
 * Repoints one consumer: edits its configuration to name the migration's active side, verifies that it works there, and resumes its
 * writers. Never moves data, and refuses to run before the move has finished. The caller holds the lock.
 *
 * The journal decides what is due: a new repointing, the rest of an interrupted one, or nothing. If nothing is due, the consumer's
 * files are still checked, and repaired if somebody has changed them since.
 *
 * `repoint-order.ts` orders several consumers, `review-repoint.ts` has the preview, and `repoint-failure.ts` decides what a failure means.
 */
import { requireNoProblems } from "../../engine/errors";
import type { RunOptions as RunHooks } from "../../engine/execution";
import type { Run } from "../../engine/journal";
import type { Plan } from "../../engine/step";
import { buildTimeline } from "../../engine/timeline";
import { requireTrustedCommands } from "../../migration/declared-consumers";
import type { RepointArgs } from "../../migration/inputs/args";
import { hasSameChoices } from "../../migration/plan/choices";
import { checkRootsBeforeRepointing } from "../../migration/preflight/data/claimed-roots";
import { planRepoint, type RepointRequest } from "../../migration/prepare/repoint";
import { getProcessState, toHandOverKey } from "../../migration/session/process-state";
import type { Session } from "../../migration/session/session";
import { listHostsDeferredBy } from "../../migration/state/consumer-state";
import type { MigrationContext } from "../../migration/state/context";
import type { History } from "../../migration/state/history";
import { decideRepointAction, type RepointAction } from "../../migration/state/next-repointing";
import { readConsumerDrift } from "./consumer-drift";
import { createDataNotMovedError } from "./repoint-errors";
import { concludeFailedRepointing } from "./repoint-failure";
import { reportRepointing, type RepointResult } from "./repoint-report";

/** @param hooks let the caller repoint other consumers while this one does what nobody has to wait for. @default none */
export async function repointConsumer(
  session: Session,
  request: RepointRequest,
  hooks?: RunHooks,
): Promise<RepointResult> {
  const history = await session.readHistory();
  if (!history.isSettledOn(request.to)) throw createDataNotMovedError(request.to, history);
  const handedOver = takeOverFromMove(session, request, history);
  const action: RepointAction = handedOver
    ? { kind: "resume", run: handedOver }
    : decideAction(request, history);
  if (action.kind === "nothing") return repairDrift(session, request, history);
  try {
    const run =
      action.kind === "resume"
        ? await resumeRepointing(session, request, {
            history,
            hooks,
            interrupted: action.run,
            isHandedOver: handedOver !== undefined,
          })
        : await startRepointing(session, request, { history, hooks });
    const result = await reportRepointing(session, request, { history, run });
    if (listHostsDeferredBy(run).length > 0) await retryDeferredHosts(session, request, hooks);
    return result;
  } catch (error) {
    throw await concludeFailedRepointing(session, request, { history, error });
  }
}

/**
 * Returns the repointing that this process's move has run until the writers resumed. It goes on as if it had never stopped. A new
 * plan would wait for its deferred hosts again, and would accept outages because of them that no preview has named.
 */
function takeOverFromMove({ runtime }: Session, { consumer }: RepointRequest, history: History) {
  const { handOvers } = getProcessState();
  const key = toHandOverKey(runtime, consumer.name);
  const released = handOvers.get(key)?.released;
  handOvers.delete(key);
  const run = history.findLastRepointing(consumer.name);
  if (!released || run?.id !== released.run || run.outcome !== undefined) return undefined;
  const isAfterLastMove =
    history.runs.findIndex(({ id }) => id === history.lastMoveId) < history.runs.indexOf(run);
  if (!isAfterLastMove) return undefined;
  for (const host of released.state.downHosts) runtime.state.downHosts.add(host);
  for (const host of released.state.healthyHosts) runtime.state.healthyHosts.add(host);
  return run;
}

/** Decides by the journal whether the consumer needs a new repointing, the resumption of one, or nothing. */
export function decideAction({ consumer, migration, to }: RepointRequest, history: History): RepointAction {
  const isStillWanted = (run: Run) => hasSameChoices(run.plan, migration);
  return decideRepointAction(history, { consumer: consumer.name, to }, isStillWanted);
}

interface RunOptions {
  readonly history: History;
  /** See {@link repointConsumer}. */
  readonly hooks: RunHooks | undefined;
}

async function startRepointing(
  session: Session,
  request: RepointRequest,
  { history, hooks }: RunOptions,
): Promise<Run> {
  const { runtime } = session;
  const { plan } = await planRepoint(runtime, request, history);
  await requireRootsReplaceable({ runtime, args: request.migration, history }, plan);
  return session.run(plan, hooks);
}

async function resumeRepointing(
  session: Session,
  { migration: args, consumer }: RepointRequest,
  {
    history,
    hooks,
    interrupted,
    isHandedOver,
  }: RunOptions & { readonly interrupted: Run; readonly isHandedOver: boolean },
): Promise<Run> {
  const { runtime } = session;
  // A resumed run is not planned again, but its steps run the current commands, which may have been edited.
  await requireTrustedCommands({ runtime, args }, consumer, { skipsAlreadyChecked: true });
  await requireRootsReplaceable({ runtime, args, history }, interrupted.plan);
  return session.resume(interrupted, { ...hooks, isHandedOver });
}

/** @throws Refusal if the plan would replace znodes on the target that must be kept */
export async function requireRootsReplaceable(context: MigrationContext, plan: Plan): Promise<void> {
  requireNoProblems(await checkRootsBeforeRepointing(context, plan));
}

/**
 * Paused writers have waited for no sick host. Now that they run, a host that answers gets its turn, so that a hiccup leaves no host
 * behind, and a program that does not start fails the update.
 */
async function retryDeferredHosts(
  session: Session,
  request: RepointRequest,
  hooks: RunHooks | undefined,
): Promise<void> {
  await hooks?.afterRelease?.();
  await repairDrift(session, request, await session.readHistory());
}

/** Repairs consumer files that were modified after the repointing, without pausing the writers. */
async function repairDrift(
  session: Session,
  request: RepointRequest,
  history: History,
): Promise<RepointResult> {
  const { runtime, progress } = session;
  const drift = await readConsumerDrift(runtime, request, history);
  const { changed, unchecked } = drift;
  for (const line of [...changed, ...unchecked]) progress.log(line);
  if (changed.length === 0) return { timeline: [] };
  const { plan } = await planRepoint(runtime, { ...request, staleHosts: drift.hosts }, history);
  return { timeline: buildTimeline(await session.run(plan)) };
}

export function toRepointRequest({ consumer, migration }: RepointArgs): RepointRequest {
  return { consumer, migration, to: migration.active };
}
