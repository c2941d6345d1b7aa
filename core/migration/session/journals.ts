/** Judges the migrations that were found on some hosts (`preflight/found-migrations.ts`): which are over, and which are in the way. */
import { defineProblem, Refusal } from "../../engine/errors";
import { stepsOf } from "../../engine/step";
import { folderOf } from "../../journal/folder";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import { start } from "../../zookeeper/steps/service/start";
import { stop } from "../../zookeeper/steps/service/stop";
import type { MigrationArgs } from "../state/args";
import type { History } from "../state/history";
import { isUndoneButForFolders } from "../state/history";
import { migrationsOn, type FoundMigration } from "../preflight/found-migrations";
import { journalHostsOf } from "./open";

/** Whether the migration is over: its data is back on the source, or it is finalized. */
export function isOver({ history }: FoundMigration): boolean {
  return history.finalized || history.isSettledOn("source");
}

/** Whether a move, or a standby, has stopped servers of that ensemble and is not over. */
export function isMoving(ensemble: EnsembleArgs, { history }: FoundMigration): boolean {
  const unfinished = history.pendingMove ?? history.standby;
  if (!unfinished || isUndoneButForFolders(unfinished)) return false;
  return unfinished.begunSteps.some(({ kind, host }) => kind === stop.kind && host in ensemble.hosts);
}

/**
 * Consumers that may still use the ensemble after the data has rolled back to the source. If the ensemble were started
 * before they are repointed, they would write to it, and the source would never get that data.
 */
export function namedStill(ensemble: EnsembleArgs, { history }: FoundMigration): readonly string[] {
  const back = history.lastMoveTo("source");
  // Only a rollback by snapshot starts the source and leaves the target stopped. With the other strategies both keep
  // running.
  const started = back ? stepsOf(back.plan).filter(({ kind }) => kind === start.kind) : [];
  return started.length > 0 && !started.some(({ host }) => host in ensemble.hosts) ? history.unreleased : [];
}

/**
 * The name of a migration is made from its addresses. So with another list of hosts it is a new migration, with an
 * empty journal. It would overwrite the data that consumers have written on the target with old data from the source.
 * Or it would find nothing to do when it should roll back.
 * @throws Refusal when the target belongs to another migration that is not over
 */
export async function refuseAnother(
  runtime: RuntimeContext,
  args: MigrationArgs,
  history: History,
): Promise<void> {
  // It has a move of its own, so nothing may stop it from rolling back.
  if (!history.isSettledOn("source")) return;
  const others = (await migrationsOn(runtime, journalHostsOf(args))).filter(
    (one) =>
      one.folder !== folderOf(runtime.migration) &&
      one.hosts.some((name) => name in args.target.hosts) &&
      !isOver(one),
  );
  if (others.length > 0) throw new Refusal(others.map(checkAnother));
}

const checkAnother = defineProblem(
  "another-migration",
  ({ folder, hosts, history: { pendingMove, runs } }: FoundMigration) => {
    const move = runs.findLast(({ plan, outcome }) => plan.operation.kind === "move" && outcome !== "undone");
    return {
      where: `${folder} on ${hosts.join(", ")}`,
      found:
        `another migration of these hosts, ${pendingMove ? "half done" : "whose data is on its target"}: ` +
        `${move?.plan.title}, begun ${move?.begun}`,
      expected: "the source and target of that migration, or one that is back on its source or finalized",
      fix:
        "Nothing was changed. Set the hosts and ports of source and target back to what they were, and run the same command " +
        "again. Or, if you no longer need the rollback, first finalize that migration: set finalized: true with its hosts.",
    };
  },
);
