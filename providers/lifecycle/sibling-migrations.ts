/**
 * Lets the `check` of a migration know its _siblings_: the migrations of the same program that were checked before it. One
 * provider process serves a whole update, so it sees them all. They are needed for two things:
 *
 * - Two migrations that claim the same ensemble are refused, even before either has a journal that would show the claim.
 * - A migration's id derives from its addresses. If a preview does not know those, the migration can find its own journal
 *   only by ruling out the journals of its siblings. So it gets their ids, in the input `siblings`.
 */
import { readArguments } from "../../core/arguments/read";
import { hasUnknownValue } from "../../core/arguments/unknown-values";
import type { Problem } from "../../core/engine/errors";
import type { WrittenMigration } from "../../core/migration/inputs/args";
import { getMigrationId } from "../../core/migration/inputs/migration-id";
import { migrationSchema } from "../../core/migration/inputs/schema";
import { checkDeclaredClaims } from "../../core/migration/ownership/claim-conflicts";
import {
  extractArguments,
  getResourceName,
  getSelfUrn,
  refuseInputs,
  type Lifecycle,
  type Properties,
} from "./lifecycle";
import type { StateChanges } from "./state";

interface CheckedMigration {
  readonly urn: string;
  readonly args: WrittenMigration;
}

export function withSiblingMigrations(inner: Lifecycle): Lifecycle {
  const checkedByUrn = new Map<string, CheckedMigration>();
  return {
    ...inner,

    async check(olds, news) {
      // Pulumi may check a resource twice, and a migration is not its own sibling.
      const ownUrn = getSelfUrn(news);
      const siblings = [...checkedByUrn.values()].filter(({ urn }) => urn !== ownUrn);

      const migration = readComparableMigration(news);
      if (migration) {
        checkedByUrn.set(migration.urn, migration);
        const overlaps = findOverlaps(migration, siblings);
        if (overlaps.length > 0) return refuseInputs(news, overlaps);
      }
      return inner.check(olds, hasUnknownValue(news) ? addSiblingIds(news, siblings) : news);
    },
  };
}

/** @returns undefined if the migration has no URN, or its arguments are invalid or partly unknown */
function readComparableMigration(news: Properties): CheckedMigration | undefined {
  const urn = getSelfUrn(news);
  const parsed = readArguments(migrationSchema, extractArguments(news));
  if (urn === undefined || !("args" in parsed) || hasUnknownValue(parsed.args)) return undefined;
  return { urn, args: parsed.args };
}

function findOverlaps(migration: CheckedMigration, siblings: readonly CheckedMigration[]): Problem[] {
  return siblings.flatMap(({ urn, args }) =>
    checkDeclaredClaims(migration.args, { name: getResourceName(urn), args }),
  );
}

function addSiblingIds(news: Properties, siblings: readonly CheckedMigration[]): Properties {
  const added: StateChanges = { siblings: siblings.map(({ args }) => getMigrationId(args)) };
  return { ...news, ...added };
}
