/**
 * Looks on a migration's hosts for the journals of other migrations, and reports those that have claimed one of its
 * ensembles (`claims.ts`). Every move, rollback and standby does this first.
 */
import { askEach, selectUnknown, type Answers } from "../../engine/ask";
import type { Problem } from "../../engine/errors";
import { unobservedProblem } from "../../engine/unknown-answers";
import { getMigrationDirectory } from "../../journal/state-directory";
import type { MigrationContext } from "../state/context";
import { checkConflict } from "./claim-conflicts";
import { findClaimingMove } from "./claims";
import { mergeJournals, readHostJournals } from "./found-migrations";

interface ObservedClaims {
  /** The other migrations that have one of the two ensembles. */
  readonly conflicts: readonly Problem[];
  /** The conflicts, and the failed reads that may hide one. */
  readonly problems: readonly Problem[];
  /** The hosts whose journals could not be read. */
  readonly unread: readonly string[];
}

export async function observeClaims(context: MigrationContext): Promise<ObservedClaims> {
  const { runtime, args, history } = context;
  // A finalized migration claims nothing, and never contacts its source.
  if (args.finalized && history.finalized) return { conflicts: [], problems: [], unread: [] };

  const allHostNames = Object.keys({ ...args.source.hosts, ...args.target.hosts });
  const hostNames = allHostNames.filter((name) => !args.retiredHosts?.includes(name));
  const answers = await askEach(hostNames, (name) => readHostJournals(runtime.host(name)));

  const ownFolder = getMigrationDirectory(runtime.migration);
  const otherMigrations = mergeJournals(answers, ownFolder);
  const conflicts = otherMigrations.flatMap((other) => checkConflict(context, other));
  return {
    conflicts,
    problems: [...conflicts, ...reportFailedReads(context, answers)],
    unread: selectUnknown(answers),
  };
}

/**
 * Reports the required hosts that are up, but whose journals could not be read. Other checks deal with hosts that are
 * down.
 */
function reportFailedReads(context: MigrationContext, answers: Answers<string, unknown>): Problem[] {
  const requiredHosts = listRequiredHosts(context, selectUnknown(answers));
  const problems: Problem[] = [];
  for (const [name, answer] of answers) {
    const hasFailedOnRunningHost = answer.state === "unknown" && answer.cause === "failed";
    if (hasFailedOnRunningHost && requiredHosts.includes(name))
      problems.push(unobservedProblem(name, "the journals of other migrations", answer));
  }
  return problems;
}

/**
 * A first move needs every host anyway. Afterwards a broken host must not block a rollback, so the hosts of an ensemble
 * are required only if none of them could be read.
 */
function listRequiredHosts({ args, history }: MigrationContext, unreadHosts: readonly string[]): string[] {
  const hostsBySide = [Object.keys(args.source.hosts), Object.keys(args.target.hosts)];
  const isFirstMove = findClaimingMove(history) === undefined;
  if (isFirstMove) return hostsBySide.flat();
  const areAllUnread = (names: readonly string[]) => names.every((name) => unreadHosts.includes(name));
  return hostsBySide.filter(areAllUnread).flat();
}
