/**
 * The `check` of a `ZkDataMigration` in a preview that does not know all its inputs. Such a preview cannot show a plan,
 * so it is refused if `pulumi up` might go on to migrate, roll back or finalize.
 */
import { readArguments } from "../../core/arguments/read";
import { isMap } from "../../core/arguments/schema-lookup";
import { fillUnknownValues, hasUnknownValue } from "../../core/arguments/unknown-values";
import { defineProblem } from "../../core/engine/errors";
import { activate } from "../../core/engine/remedy";
import type { Hosts } from "../../core/host/contract";
import { getMigrationDirectory } from "../../core/journal/state-directory";
import type { WrittenMigration } from "../../core/migration/inputs/args";
import { getMigrationId } from "../../core/migration/inputs/migration-id";
import { migrationSchema } from "../../core/migration/inputs/schema";
import type { FoundMigration } from "../../core/migration/ownership/found-migrations";
import {
  checkKnownHosts,
  checkKnownSource,
  findMigrationsOnKnownHosts,
} from "../../core/operations/migration/known-hosts";
import { existingEnsembleSchema } from "../../core/zookeeper/config/args";
import { extractArguments, type CheckResult, type Properties, type Unchecked } from "../lifecycle/lifecycle";
import { commonStateSchema, parseState } from "../lifecycle/state";
import { checkKnownInputs, getHosts, selectKnownHosts, type HostFindings } from "../lifecycle/unknown-inputs";

type UncheckedMigration = Unchecked<WrittenMigration>;

/** An irreversible or disruptive operation that `up` may run. */
type DueOperation = "migration" | "rollback" | "possible rollback" | "either move" | "finalize";

export function checkMigrationWithUnknownInputs(olds: Properties, news: Properties): Promise<CheckResult> {
  const checkMayPassIncomplete = async (unknownInputs: string) => {
    const { siblings = [] } = parseState(commonStateSchema, news);
    const dueOperation = await findDueOperation(extractArguments(olds), extractArguments(news), siblings);
    return dueOperation === "none" ? [] : [cutoverUncheckedProblem(dueOperation, unknownInputs)];
  };
  return checkKnownInputs(
    migrationSchema,
    { olds, news },
    { checkHosts: checkMigrationHosts, checkMayPassIncomplete },
  );
}

/** Checks the source and the consumers. The ensemble's own resource checks the target. */
async function checkMigrationHosts(olds: Properties, news: UncheckedMigration): Promise<HostFindings> {
  if (news.finalized === true) return { checked: [], problems: [] };
  // Each kind of consumer has its hosts under other keys, so every field is tried as a map of hosts.
  const consumerFields = Object.values(news.consumers ?? {}).flatMap((consumer) =>
    isMap(consumer) ? Object.values(consumer) : [],
  );
  const hosts = Object.assign(
    {},
    ...[getHosts(news.source), ...consumerFields].map(selectKnownHosts),
  ) as Hosts;
  const source = hasUnknownValue(news.source)
    ? undefined
    : existingEnsembleSchema.safeParse(news.source).data;
  const problems = await checkKnownHosts(hosts);
  // The source of an existing migration may have been stopped by it.
  if (isNewResource(olds) && source && problems.length === 0)
    problems.push(...(await checkKnownSource(source)));
  return { checked: Object.keys(hosts), problems };
}

/**
 * Compares the new arguments with Pulumi's state and, if that shows no move, with the journals.
 * @param siblingIds the ids of the program's other migrations
 * @returns `none` only if it is certain that no operation is due
 */
async function findDueOperation(
  olds: UncheckedMigration,
  news: UncheckedMigration,
  siblingIds: readonly string[],
): Promise<DueOperation | "none"> {
  const { active = "target", finalized = false } = news;
  if (hasUnknownValue([active, finalized])) return "either move";
  if (finalized === true) return olds.finalized === true ? "none" : "finalize";
  // A new migration starts on its source.
  const storedSide = isNewResource(olds) || olds.active === "source" ? "source" : "target";
  if (active !== storedSide) return active === "target" ? "migration" : "rollback";

  // According to Pulumi's state, no move is due. But that state is stale after a killed move, and empty after it was
  // lost, so the journals are asked too. The stored values stand in for the unknown ones.
  const query = { olds, filled: fillUnknownValues(news, olds) as UncheckedMigration, siblingIds };
  return storedSide === "target" ? findMigrationDueByJournals(query) : findRollbackDueByJournals(query);
}

/** What is needed to find a migration's journal. */
interface JournalQuery {
  readonly olds: UncheckedMigration;
  /** The new arguments, with the old values in place of the unknown ones. */
  readonly filled: UncheckedMigration;
  readonly siblingIds: readonly string[];
}

/** For a migration whose arguments and state both name the target. */
async function findMigrationDueByJournals(query: JournalQuery): Promise<DueOperation | "none"> {
  const journals = await readUnfinalizedJournals(query);
  if (journals === "unreadable") return "migration";
  // Without a journal, the data has not reached the target.
  const isOnTarget = journals.length > 0 && journals.every(({ history }) => history.isSettledOn("target"));
  return isOnTarget ? "none" : "migration";
}

/** For a migration whose arguments name the source, and whose state does so too or is empty. */
async function findRollbackDueByJournals(query: JournalQuery): Promise<DueOperation | "none"> {
  const knownSourceHosts = Object.keys(selectKnownHosts(getHosts(query.filled.source)));
  if (isNewResource(query.olds) && knownSourceHosts.length === 0) return "possible rollback";
  const journals = await readUnfinalizedJournals(query);
  if (journals === "unreadable") return "possible rollback";
  return journals.every(({ history }) => history.isSettledOn("source")) ? "none" : "rollback";
}

/** Reads the journals on the known hosts that may be this migration's, and are not finalized. */
async function readUnfinalizedJournals({
  olds,
  filled,
  siblingIds,
}: JournalQuery): Promise<FoundMigration[] | "unreadable"> {
  const journals = await findMigrationsOnKnownHosts({
    ...selectKnownHosts(getHosts(filled.source)),
    ...selectKnownHosts(getHosts(filled.target)),
  });
  if (journals.state === "unknown") return "unreadable";
  return selectOwnJournals(journals.value, [olds, filled], siblingIds).filter(
    ({ history }) => !history.finalized,
  );
}

function isNewResource(olds: object): boolean {
  return Object.keys(olds).length === 0;
}

/**
 * Selects a migration's journal among those on its hosts. Its id derives from its addresses, which may be unknown, or may
 * have changed with a member. In that case any journal may be its own, except those of the program's other migrations.
 * @param versions the migration's old and new arguments
 */
function selectOwnJournals(
  journals: readonly FoundMigration[],
  versions: readonly UncheckedMigration[],
  siblingIds: readonly string[],
): FoundMigration[] {
  const ownFolders: string[] = [];
  for (const version of versions) {
    const parsed = readArguments(migrationSchema, version);
    if ("args" in parsed) ownFolders.push(getMigrationDirectory(getMigrationId(parsed.args)));
  }
  const matches = journals.filter(({ folder }) => ownFolders.includes(folder));
  if (matches.length > 0) return matches;
  const siblingFolders = siblingIds.map(getMigrationDirectory);
  return journals.filter(({ folder }) => !siblingFolders.includes(folder));
}

const OPERATION_PHRASES: Readonly<Record<DueOperation, string>> = {
  migration: "a migration",
  rollback: "a rollback",
  "possible rollback": "a possible rollback",
  "either move": "a move in either direction",
  finalize: "finalizing",
};

const cutoverUncheckedProblem = defineProblem(
  "cutover-unchecked",
  (operation: DueOperation, unknown: string) => ({
    where: "active",
    message: `the preview cannot check ${OPERATION_PHRASES[operation]}, because it depends on ${unknown}.`,
    fix:
      `Use two updates. In a new stack, first run ${activate("source").fix}, which creates the machines and installs the ` +
      `ensemble, and then ${activate("target").fix}. Otherwise, first apply the other resources alone with pulumi up ` +
      "--target URN. To go without a review, use pulumi up --skip-preview.",
  }),
);
