/**
 * Rules that need to know which resources the program declares. One provider process serves a whole update, and Pulumi
 * calls `check` for each resource of the program, but not in `pulumi destroy`.
 */
import { readArguments } from "../arguments/read";
import { checkOverlap } from "../migration/preflight/check-overlap";
import { createCaller } from "../migration/session/progress";
import type { WrittenMigration } from "../migration/state/args";
import { migrationSchema } from "../migration/state/schema";
import { hasUnknownValue } from "../arguments/unknown-values";
import { extractArguments, getResourceName, getSelfUrn, refuseInputs, type Lifecycle } from "./lifecycle";

/**
 * Keeps `delete` from touching the hosts of a resource that the program still declares, and whose replacement is yet to be
 * created. That is `deleteBeforeReplace`, which a transform or another language's SDK can force, and which would
 * otherwise roll production back. After a create, the journal's owner decides instead (`session/owner.ts`).
 */
export function keepIfDeclared(lifecycle: Lifecycle): Lifecycle {
  const declared = new Set<string | undefined>();
  return {
    ...lifecycle,
    async check(olds, news) {
      declared.add(getSelfUrn(olds)).add(getSelfUrn(news));
      return lifecycle.check(olds, news);
    },
    async create(inputs) {
      declared.delete(getSelfUrn(inputs));
      return lifecycle.create(inputs);
    },
    async delete(id, props) {
      const urn = getSelfUrn(props);
      if (urn === undefined || !declared.has(urn)) return lifecycle.delete(id, props);
      createCaller(urn).log(
        "no host is touched: the program still has this resource, and its replacement takes over",
      );
    },
  };
}

/** Refuses a migration that overlaps with an earlier one of the same program, before either has a journal. */
export function refuseOverlaps(lifecycle: Lifecycle): Lifecycle {
  const declared = new Map<string, WrittenMigration>();
  return {
    ...lifecycle,
    async check(olds, news) {
      const [urn, read] = [getSelfUrn(news), readArguments(migrationSchema, extractArguments(news))];
      if (urn === undefined || !("args" in read) || hasUnknownValue(read.args))
        return lifecycle.check(olds, news);
      declared.set(urn, read.args);
      const problems = [...declared].flatMap(([other, args]) =>
        other === urn ? [] : checkOverlap(read.args, { name: getResourceName(other), args }),
      );
      return problems.length > 0 ? refuseInputs(news, problems) : lifecycle.check(olds, news);
    },
  };
}
