/**
 * Plans the rollback that a preview shows, and chooses its strategy.
 *
 * A live rollback relays every write through the machine that runs Pulumi. If that machine's link to the hosts is too slow for the
 * clients' rate of writes, the relay would never catch up, and the rollback has to copy a snapshot instead.
 *
 * This code runs twice for one rollback:
 * 1. In the _full_ preview, which the operator reviews, it measures the link. If the link is too slow, it chooses a snapshot.
 * 2. Just before `up`, it runs again without measuring, and gets the first run's choices as `reviewed`.
 *
 * Only a snapshot that the link has forced is binding. Otherwise no strategy is recorded as chosen, because a rollback may be urgent,
 * and `up` must stay free to use whichever strategy works by then.
 */
import { Refusal, type Problem } from "../../engine/errors";
import { isAutoStrategy, type ReviewedChoices } from "../../migration/inputs/route";
import { checkLinkCarriesWrites } from "../../migration/preflight/data/load";
import { planRollback } from "../../migration/prepare/rollback";
import { isFullPreview, type PreviewContext } from "./preview-result";

type PlannedRollback = Awaited<ReturnType<typeof planRollback>>;

export interface ChosenRollback extends PlannedRollback {
  /** What `up` must keep for the arguments that are `auto`. */
  readonly chosen: ReviewedChoices;
}

/** @throws Refusal if the link is too slow, and the arguments insist on a live rollback */
export async function chooseRollback(context: PreviewContext): Promise<ChosenRollback> {
  const { args, reviewed } = context;
  const planned = await planRollback(context, { reviewed });
  const linkProblems = await checkLinkIfNeeded(context, planned);
  if (linkProblems.length === 0) {
    // This is "snapshot" in the second run if the first run has found the link too slow, and otherwise undefined.
    const strategyForcedEarlier = reviewed?.strategy;
    return { ...planned, chosen: { strategy: strategyForcedEarlier, forwarding: planned.forwarding } };
  }

  if (!isAutoStrategy(args)) throw new Refusal(linkProblems);
  const bySnapshot = await planRollback(context, { allowsLive: false });
  return {
    ...bySnapshot,
    chosen: { strategy: "snapshot", forwarding: bySnapshot.forwarding },
    warnings: [...linkProblems.map(toSnapshotReason), ...bySnapshot.warnings],
  };
}

async function checkLinkIfNeeded(context: PreviewContext, { route }: PlannedRollback): Promise<Problem[]> {
  if (route.strategy !== "live" || !isFullPreview(context)) return [];
  // The traffic of a standby makes the link look slower than it is. `preview-standby.ts` therefore only warns of a slow link.
  if (context.history.standby) return [];
  const destination = "source";
  return checkLinkCarriesWrites(context.runtime, destination);
}

function toSnapshotReason(problem: Problem): Problem {
  return {
    ...problem,
    fix: "The rollback therefore copies a snapshot. For a live one, run Pulumi on a machine near the hosts.",
  };
}
