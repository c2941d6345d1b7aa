/**
 * Decides how a recovery ends an interrupted rollback onto the source's own files (`planRestartOnOwnFiles`). Any other move is
 * undone until its commit, but this one has no commit, and its undo resumes writes only if the target has come back.
 */
import { MigrationError } from "../../engine/errors";
import { advise, UP } from "../../engine/remedy";
import { checkDataIntact } from "../../zookeeper/observation/data-intact";
import { chooseRollbackDonor } from "../../zookeeper/observation/donor";
import { observeEnsemble } from "../../zookeeper/observation/observe";
import { toMemberData } from "../../zookeeper/server/member-data";
import { checkDataLoss, checkSourceCanRestart, checkTargetCanBeFenced } from "../preflight/check-rollback";
import { findDataBaseline } from "../preflight/data/data-baseline";
import type { MigrationContext } from "../state/context";
import { getRecordedEnsemble } from "../state/sides";

/**
 * Observes the loss again, because hosts may have returned or failed since the rollback was planned.
 *
 * @returns `undo` if the target has all its data again, and `resume` if `runtime.consent` accepts the loss as it is now
 * @throws MigrationError `lossy-rollback-unfinished` otherwise
 */
export async function reviewInterruptedRestart(context: MigrationContext): Promise<"undo" | "resume"> {
  const { runtime, history } = context;
  const source = getRecordedEnsemble(runtime, history.runs, "source");
  const target = runtime.ensemble("target");
  const [sourceFacts, targetFacts] = await Promise.all([observeEnsemble(source), observeEnsemble(target)]);
  const baseline = findDataBaseline(history, "target");
  const donor = await chooseRollbackDonor(target, { ...targetFacts, consent: runtime.consent, baseline });
  if (!donor.chosen) {
    const members = sourceFacts.servers.flatMap(({ server, seen }) =>
      seen ? toMemberData(server.name, seen) : [],
    );
    const ensembles = { source: sourceFacts, target: targetFacts };
    const rollback = { ...context, ensembles, source, members, donor };
    const losses = [...checkDataLoss(rollback), ...checkSourceCanRestart(rollback)];
    if (losses.length === 0 && (await checkTargetCanBeFenced(rollback)).length === 0) return "resume";
  } else if (donor.problems.length === 0 && !donor.mayLackWrites) {
    const { losses, unobserved = [] } = await checkDataIntact(target, await target.status(), baseline);
    if (losses.length + unobserved.length === 0) return "undo";
  }
  throw new MigrationError(
    "lossy-rollback-unfinished",
    "the rollback onto the source's own files was interrupted. The target cannot serve its data, and this recovery has no consent to the loss as it is now.",
    { advice: advise`Run ${UP}, which finishes the rollback or says what it would lose.` },
  );
}
