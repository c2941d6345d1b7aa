/**
 * A `ZkDataMigration` contributes inputs to the `ZooKeeperEnsemble` that is its target, such as `inheritFrom` and
 * `consumers`. They change when the migration is finalized, although the servers do not. So that this does not look
 * like a change of the ensemble, they travel in one property, which Pulumi stores and compares, but hides from `--diff`
 * because of its two underscores. `complete-arguments.ts` unpacks that property around each method.
 */
import { isMap } from "../../core/arguments/schema-lookup";
import type { Properties } from "./lifecycle";

export const FROM_MIGRATION_PROPERTY = "__fromMigration";

/** Returns the properties as a resource reads them. Its own arguments take precedence. */
export function unpackContributions(properties: Properties): Properties {
  const { [FROM_MIGRATION_PROPERTY]: contributions, ...ownProperties } = properties;
  return isMap(contributions) ? { ...contributions, ...ownProperties } : ownProperties;
}

/** Removes what {@link unpackContributions} has added to `received`, so that Pulumi does not get it a second time. */
export function omitContributions(properties: Properties, received: Properties): Properties {
  const unpacked = unpackContributions(received);
  const wasContributed = (key: string) => key in unpacked && !(key in received);
  return Object.fromEntries(Object.entries(properties).filter(([key]) => !wasContributed(key)));
}
