/**
 * The action `move`: observes the hosts, checks them, plans a migration or a rollback, and runs the plan. There are three cases:
 *
 * - A rollback is asked for, but no client has used the target since the migration. That migration is simply undone.
 * - Any other rollback: see `new-rollback.ts`.
 * - A migration.
 *
 * If a standby has copied the data in advance, the move continues on that copy. If the copy turns out to be unusable, the standby is
 * discarded, and the move is planned again. That happens at most once, because the second plan finds no standby.
 */
import { Refusal } from "../../../engine/errors";
import type { Run } from "../../../engine/journal";
import { observeOnce } from "../../../engine/observation";
import type { ActiveSide } from "../../../engine/operation";
import { requireAsReviewed } from "../../../engine/reviewed-plan";
import { isTargetUnused } from "../../../migration/declared-consumers/target-unused";
import { saveMigrationDiscovery } from "../../../migration/discovery/saved-values";
import type { ReviewedChoices } from "../../../migration/inputs/route";
import { prepareMigration } from "../../../migration/prepare/migration";
import { getBindingParts } from "../../../migration/preview/review";
import { summarizeFacts } from "../../../migration/report/planned-facts";
import type { MigrationSession } from "../../../migration/session/open";
import type { MigrationContext } from "../../../migration/state/context";
import type { History } from "../../../migration/state/history";
import { chooseMoveMethod } from "../../../migration/state/move-method";
import { continueOrCopyAgain } from "../outdated-copy";
import { undoToleratingDestinationFailures } from "../undo";
import { executeAfterStandby, executeAsNewRun, type MoveOutcome, type PlannedMove } from "./execute-move";
import { rollBackToSource } from "./new-rollback";
import { rescueStrayWrites } from "./stray-writes";

interface MoveRequest {
  readonly to: ActiveSide;
  /** The choices of the move's preview. Without them, the move chooses by itself. */
  readonly reviewed: ReviewedChoices | undefined;
}

/** @returns the run of the move, or undefined if undoing the last migration was enough */
export async function runMove(session: MigrationSession, request: MoveRequest): Promise<Run | undefined> {
  const { to, reviewed } = request;
  const initial = await session.readContext();
  const method = await chooseMoveMethod(initial.history, to, () => isTargetUnused(initial));
  if (method.kind === "undo") {
    await undoUnusedMigration(session, method.run, initial.history);
    return undefined;
  }

  // A consumer may have written to this move's destination by accident. Those writes must be saved before the move overwrites them.
  const context = await rescueStrayWrites(session, initial, to);
  const moveData = to === "target" ? migrateToTarget : rollBackToSource;
  // Work that this command has done in the meantime may change the plan, and has been announced.
  const choices = { ...reviewed, plan: undefined };
  const outcome = await moveData(session, context, context === initial ? reviewed : choices);
  if (outcome === "standby discarded") return runMove(session, { to, reviewed: choices });
  return outcome;
}

async function undoUnusedMigration(
  session: MigrationSession,
  migration: Run,
  history: History,
): Promise<void> {
  session.progress.log("nobody has used the target yet: the source continues with its own, unchanged files");
  for (const repointing of history.interruptedRepointings) await session.undoRun(repointing);
  await undoToleratingDestinationFailures(session, migration, { to: "target" });
}

async function migrateToTarget(
  session: MigrationSession,
  context: MigrationContext,
  reviewed: ReviewedChoices | undefined,
): Promise<MoveOutcome> {
  const migration = await planMigrationOrRefuse(context, reviewed);
  await saveMigrationDiscovery(session.runtime, session.args);
  const { standby } = context.history;
  if (!standby) return executeAsNewRun(session, migration);

  // A move that fails on an outdated copy is undone together with its standby.
  return continueOrCopyAgain<MoveOutcome>(session, {
    continueMove: () => executeAfterStandby(session, migration, standby),
    ifCopyOutdated: async () => "standby discarded",
  });
}

/** @throws Refusal if a preflight check fails */
async function planMigrationOrRefuse(
  context: MigrationContext,
  reviewed?: ReviewedChoices,
): Promise<PlannedMove> {
  const { plan, problems, route, ...facts } = await observeOnce(() =>
    prepareMigration(context, "move", reviewed),
  );
  if (!plan) throw new Refusal(problems);
  requireAsReviewed(reviewed?.plan, getBindingParts({ ...facts, plan }));
  // The journal stores these lines with the plan, so that the report can show what was found on the hosts.
  const found = summarizeFacts(context.args, facts, route);
  return { plan: { ...plan, found }, route, consumers: facts.consumers };
}
