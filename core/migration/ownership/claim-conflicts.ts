/**
 * Refuses what would use an ensemble that another migration has claimed (`claims.ts`): a migration, an installation, or
 * a second migration in the same program. Pure.
 *
 * Normally the second migration is refused before its first move, and so never gets a claim. Two claims coexist only if
 * the first migration was *given up*: its journal was lost or moved aside when the second began, and has come back
 * since. Only the second migration then knows where the data is, so the later claim wins. The first is refused even
 * after the second is finalized, because it might copy from an ensemble that no longer has the data.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import { advise, OR, restore, SAME_COMMAND, type Advice } from "../../engine/remedy";
import { movesWholeEnsemble, type Route } from "../../engine/route";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { WrittenMigration } from "../inputs/args";
import type { MigrationContext } from "../state/context";
import type { History } from "../state/history";
import { readSituation } from "../state/situation";
import { findClaimingMove, findOverlap, toClaim, type Overlap } from "./claims";
import type { FoundMigration } from "./found-migrations";
import { isSourceOf, listRecordedEndpoints } from "./recorded-ensembles";

/** Checks this migration against another one, whose journal was found on its hosts. */
export function checkConflict({ args, history }: MigrationContext, other: FoundMigration): Problem[] {
  const otherMove = findClaimingMove(other.history);
  if (!otherMove) return [];
  const ownMove = findClaimingMove(history);
  const isOwnClaimLater = ownMove !== undefined && otherMove.begun < ownMove.begun;
  if (isOwnClaimLater) return [];

  const otherRoutes = listRoutesSince(otherMove, other.history);
  const otherEndpoints = listRecordedEndpoints(other, { ...args.source.hosts, ...args.target.hosts });
  const overlap = findOverlap(toClaim(args), { endpoints: otherEndpoints, routes: otherRoutes });
  if (!overlap) return [];

  // If this migration has a claim, it is the earlier one. The other could overtake it only because it was given up.
  const wasGivenUp = ownMove !== undefined;
  if (!isFinalized(other)) return [claimedByOtherProblem(other, overlap, { wasGivenUp })];
  if (wasGivenUp) return [supersededProblem(other, overlap)];

  // A finalized migration claims nothing, so a new one may follow it. But if this migration has earlier runs, which
  // were all undone, a deferred step of their undo might restart a server that the other migration has stopped for
  // good.
  const hasOtherStoppedEnsemble = overlap.otherSide === "source" && otherRoutes.some(movesWholeEnsemble);
  const hasEarlierRun = history.runs.some(({ begun }) => begun < otherMove.begun);
  return hasOtherStoppedEnsemble && hasEarlierRun ? [supersededProblem(other, overlap)] : [];
}

function listRoutesSince(move: Run, { runs }: History): Route[] {
  return runs.slice(runs.indexOf(move)).flatMap(({ plan }) => plan.route ?? []);
}

function isFinalized({ history }: FoundMigration): boolean {
  return readSituation(history).state === "finalized";
}

/**
 * Checks that a new ensemble does not take the place of a migration's stopped source, to which a rollback would return.
 * An installed target is protected by its owner instead (`other-stacks.ts`).
 */
export function checkInstallationUnclaimed(
  args: EnsembleArgs,
  migrations: readonly FoundMigration[],
): Problem[] {
  const isAlreadyInstalled = args.installedIds !== undefined;
  if (isAlreadyInstalled) return [];
  const overlap: Overlap = { side: "target", otherSide: "source" };
  return migrations
    .filter((other) => findClaimingMove(other.history) && !isFinalized(other))
    .filter((other) => isSourceOf(other, args))
    .map((other) => claimedByOtherProblem(other, overlap, { wasGivenUp: false }));
}

/**
 * Refuses two migrations of one program that need the same ensemble, so that its preview fails before either has a
 * journal.
 */
export function checkDeclaredClaims(
  args: WrittenMigration,
  other: { readonly name: string; readonly args: WrittenMigration },
): Problem[] {
  if (args.finalized || other.args.finalized) return [];
  const overlap = findOverlap(toClaim(args), toClaim(other.args));
  return overlap ? [overlapInProgramProblem(other.name, overlap)] : [];
}

const ONE_MIGRATION_RULE = "An ensemble belongs to one migration until that is finalized or destroyed.";

const claimedByOtherProblem = defineProblem(
  "another-migration",
  (
    other: FoundMigration,
    { side, otherSide }: Overlap,
    { wasGivenUp }: { readonly wasGivenUp: boolean },
  ) => ({
    where: side,
    message:
      `this ensemble is the ${otherSide} of another migration, in the stack ${other.stack}, where ` +
      `${readSituation(other.history).description}. ${ONE_MIGRATION_RULE}`,
    ...(wasGivenUp ? GIVEN_UP_ADVICE : adviseFreeingEnsemble(other, otherSide)),
  }),
);

const GIVEN_UP_ADVICE = advise`Nothing was changed. That migration began after this one was given up, so only its stack knows where
  the data is. Start no server by hand. Remove this stack without touching a host: pulumi stack rm --force. ${OR}To continue here
  instead, first roll that stack back with pulumi destroy.`;

function adviseFreeingEnsemble({ folder, hosts }: FoundMigration, otherSide: ActiveSide): Advice {
  return advise`Nothing was changed. If this is that stack, set the ${restore("hosts")} and ports of source and target back to what
    they were, and run ${SAME_COMMAND} again. ${OR}Otherwise go to that stack, and run pulumi up with finalized: true
    or, to roll it back, pulumi destroy. ${OR}If its state is lost, first create it again with the same hosts and takeOverFrom.
    ${OR}Only if its ${otherSide === "source" ? "target" : "source"} is gone for good, or these hosts have missed its end, give
    that migration up: move ${folder} to another directory on ${hosts.join(", ")}.`;
}

const supersededProblem = defineProblem(
  "migration-superseded",
  ({ stack }: FoundMigration, { side, otherSide }: Overlap) => ({
    where: side,
    message:
      `this ensemble has since been the ${otherSide} of a migration in the stack ${stack}, which is finalized. ` +
      "This migration no longer knows where the data is, and might open an outdated copy.",
    fix: "Nothing was changed. Remove this stack without touching a host: pulumi stack rm --force. To move the data again, create a new stack.",
  }),
);

const overlapInProgramProblem = defineProblem(
  "migrations-overlap",
  (other: string, { side, otherSide }: Overlap) => ({
    where: side,
    message: `this ensemble is also the ${otherSide} of the migration ${other}. ${ONE_MIGRATION_RULE}`,
    fix: "Keep only the migration that was applied first, and add the other once that is finalized. Between the same two ensembles, declare all consumers in one migration.",
  }),
);
