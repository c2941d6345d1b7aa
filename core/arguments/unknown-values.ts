/**
 * Handles arguments that are outputs of other resources, and so have no value yet in a preview. A provider can then validate
 * only the other arguments. Pure.
 */
import { isMap } from "./schema-lookup";

/** Pulumi passes this text for a value that is not known yet, and takes it back with the same meaning. */
export const UNKNOWN_VALUE = "04da6b54-80e4-46f7-96ec-b56ff0331ba9";

export function hasUnknownValue(value: unknown): boolean {
  return listUnknownPaths(value).length > 0;
}

/** @returns paths as in problems, such as `hosts.zk1.connection.host` */
export function listUnknownPaths(value: unknown, path: readonly string[] = []): string[] {
  if (value === UNKNOWN_VALUE) return [path.join(".")];
  if (typeof value !== "object" || value === null) return [];
  // Pulumi adds `__provider`, the serialized dynamic provider, which is no argument.
  const fields = Object.entries(value).filter(([key]) => key !== "__provider");
  return fields.flatMap(([key, inner]) => listUnknownPaths(inner, [...path, key]));
}

/** Replaces each unknown value with the one that `earlier` has in the same place, if it has one. */
export function fillUnknownValues(value: unknown, earlier: unknown): unknown {
  if (value === UNKNOWN_VALUE) return earlier ?? value;
  if (!isMap(value) || !isMap(earlier)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [key, fillUnknownValues(inner, earlier[key])]),
  );
}
