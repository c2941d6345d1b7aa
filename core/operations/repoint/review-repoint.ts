/**
 * What `pulumi preview` and `pulumi refresh` find for a `ConsumerRepoint`: whether the consumer (a declared service that uses
 * ZooKeeper) has to be pointed at the active side, and with which steps. Changes nothing, and takes no lock.
 */
import { diffConfigFiles } from "../../consumers/config-files";
import { describeSteps } from "../../engine/plan-text";
import { listSteps, type Plan } from "../../engine/step";
import { buildConsumerMove } from "../../migration/declared-consumers";
import type { RepointArgs } from "../../migration/inputs/args";
import type { ReviewedChoices } from "../../migration/inputs/route";
import { planRepoint, type RepointRequest } from "../../migration/prepare/repoint";
import { SESSIONS_AFTER_REPOINTING } from "../../migration/preview/sessions";
import { withMigrationRuntime } from "../../migration/session/open";
import { readMigrationHistory } from "../../migration/session/read-journal";
import { warnOfDownHosts } from "../../migration/state/deferred-hosts";
import type { Row } from "../../report/model";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { NO_DRIFT, readConsumerDrift, type Drift } from "./consumer-drift";
import { decideAction, requireRootsReplaceable, toRepointRequest } from "./repoint";

interface RepointReview {
  /** Sorted, because the order of the hosts depends on which one is active, and that may change after the preview. */
  readonly steps: readonly string[];
  /** Unified diffs, by host and path. Empty for a consumer with dependencies, which may edit the same files first. */
  readonly diffs: Readonly<Record<string, readonly string[]>>;
  /** Rows for the terminal. Empty if a move comes first, because the move's preview already includes the repointing. */
  readonly summary: readonly Row[];
}

interface RepointStatus {
  /** Whether `up` has work to do, according to the hosts rather than Pulumi's state. */
  readonly awaits: boolean;
  readonly drift: Drift;
}

/**
 * | case                                                  | steps | summary                        |
 * | ----------------------------------------------------- | ----- | ------------------------------ |
 * | nothing is due                                        | none  | only what the files have shown |
 * | a repointing is due after a move that is yet to run   | all   | only what the files have shown |
 * | a repointing, or a repair of changed files, is due now | all   | the whole preview              |
 *
 * @param reviewed what the migration's own preview has chosen
 */
export async function reviewRepoint(args: RepointArgs, reviewed?: ReviewedChoices): Promise<RepointReview> {
  const request = { ...toRepointRequest(args), reviewed };
  const { consumer, migration, to } = request;
  return withMigrationRuntime(migration, async (runtime) => {
    const { history, action, drift } = await compareWithRequest(runtime, request);
    const isRepair = drift.changed.length > 0;
    const staleHosts = isRepair ? drift.hosts : undefined;
    const { plan, observed, route } = await planRepoint(runtime, { ...request, staleHosts }, history);
    const isDue = action.kind !== "nothing" || isRepair;
    const isDueNow = isDue && history.isSettledOn(to);
    if (isDueNow) await requireRootsReplaceable({ runtime, args: migration, history }, plan);

    const steps = isDue ? listReviewedSteps(plan) : [];
    const diffs = consumer.after?.length ? {} : diffConfigFiles(observed.files, runtime.ensemble(to));
    const driftRows = [...drift.changed, ...drift.unseen].map((line): Row => ["Found", line]);
    if (!isDueNow) return { steps, diffs, summary: driftRows };

    const warnings = warnOfDownHosts(buildConsumerMove(migration, observed, route));
    return { steps, diffs, summary: formatWholePreview(plan, driftRows, warnings) };
  });
}

function formatWholePreview(plan: Plan, driftRows: readonly Row[], warnings: readonly string[]): Row[] {
  return [
    ["PREVIEW", plan.title],
    ...driftRows,
    SESSIONS_AFTER_REPOINTING,
    ...warnings.map((warning): Row => ["Warning", warning]),
    ["Steps", describeSteps(plan).join("\n")],
  ];
}

/** Whether the consumer works with the migration's active side, according to the journal and its files. */
export async function readRepointStatus(args: RepointArgs): Promise<RepointStatus> {
  const request = toRepointRequest(args);
  return withMigrationRuntime(request.migration, async (runtime) => {
    const { isSettled, drift } = await compareWithRequest(runtime, request);
    return { awaits: !isSettled || drift.changed.length > 0, drift };
  });
}

/** The files are compared only if the journal has the data and the consumer on the requested side. */
async function compareWithRequest(runtime: RuntimeContext, request: RepointRequest) {
  const history = await readMigrationHistory(runtime, request.migration);
  const action = decideAction(request, history);
  const isSettled = history.isSettledOn(request.to) && action.kind === "nothing";
  const drift = isSettled ? await readConsumerDrift(runtime, request, history) : NO_DRIFT;
  return { history, action, isSettled, drift };
}

/** Omits a rebuild, which becomes due only during the move, whose own preview announces it. */
function listReviewedSteps(plan: Plan): string[] {
  return listSteps(plan)
    .filter(({ role }) => role !== "rebuild")
    .map(({ host, description }) => `${host} ${description}`)
    .sort();
}
