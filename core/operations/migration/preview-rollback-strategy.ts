/**
 * Plans the rollback that a preview shows, and chooses its strategy.
 *
 * A live rollback relays every write through the machine that runs Pulumi. If that machine's link to the hosts is too slow for the
 * clients' rate of writes, the relay would never catch up. So the preview measures the link, and chooses a snapshot if need be. `up`
 * does not measure, and keeps the preview's choice.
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
    // A rollback may be urgent, so `up` stays free to use whichever strategy works by then. Only a snapshot that an earlier preview
    // has chosen because of the link is passed on.
    return { ...planned, chosen: { strategy: reviewed?.strategy, forwarding: planned.forwarding } };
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
