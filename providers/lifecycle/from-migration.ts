/**
 * The inputs that a migration contributes to its target, and that change when it is finalized although the servers do not.
 * They travel in one property, which Pulumi stores and compares, but hides from `--diff` because of its two underscores.
 */
import { isMap } from "../../core/arguments/schema-lookup";
import type { Properties } from "./lifecycle";

export const FROM_MIGRATION_PROPERTY = "__fromMigration";

/** Returns the properties as a resource reads them. Its own arguments take precedence. */
export function unpackContributions({ [FROM_MIGRATION_PROPERTY]: packed, ...own }: Properties): Properties {
  return { ...(isMap(packed) && packed), ...own };
}

/** Removes what {@link unpackContributions} has added to `received`, so that Pulumi does not get it a second time. */
export function omitContributions(properties: Properties, received: Properties): Properties {
  const unpacked = unpackContributions(received);
  return Object.fromEntries(
    Object.entries(properties).filter(([key]) => key in received || !(key in unpacked)),
  );
}
