/** The problem for a key that the schema does not have. It guesses whether the key is misspelt, misplaced or a whole path. */
import { z } from "zod";
import { formatConfigSet, shell } from "../engine/commands";
import { defineProblem } from "../engine/errors";
import type { ArgumentLocation } from "./argument-location";
import { moveOptionsSchema } from "./move-options";
import { getChildSchema, isMap, listPublicFields, resolveSchema } from "./schema-lookup";
import { findClosestName } from "./suggest";

/** `location` is the map that has the key, and `root` is the schema of all arguments. */
export const unknownArgumentProblem = defineProblem(
  "argument-unknown",
  (location: ArgumentLocation, key: string, root: z.ZodType) => {
    const where = location.where === "" ? key : `${location.where}.${key}`;
    const fieldNames = listFieldNames(location.schema, location.value);
    const [firstSegment = key] = key.split(/[.[]/);
    if (firstSegment !== key && fieldNames.includes(firstSegment))
      return {
        where,
        message: "this is one key, and not a path of nested keys.",
        fix: suggestNesting(location, key),
      };
    const alternatives = fieldNames.length > 0 ? ` The arguments here are ${fieldNames.join(", ")}.` : "";
    return {
      where,
      message: `this argument does not exist.${alternatives}`,
      fix: suggestArgument(location, key, root),
    };
  },
);

/** Lists the fields of a map that its unknown keys probably stand for, or belong into. Each of those keys gets a problem. */
export function listMeantFields(map: Omit<ArgumentLocation, "where">): string[] {
  const schema = resolveSchema(map.schema, map.value);
  const rejectsUnknownKeys = schema instanceof z.ZodObject && schema.def.catchall instanceof z.ZodNever;
  if (!rejectsUnknownKeys || !isMap(map.value)) return [];
  const unknownKeys = Object.keys(map.value).filter((key) => !Object.hasOwn(schema.shape, key));
  return unknownKeys.flatMap((key) => findMeantPath(map, key).slice(0, 1));
}

/** Returns a field with a similar name, or the path to a nested field of that name, or else an empty list. */
function findMeantPath({ schema, value }: Omit<ArgumentLocation, "where">, key: string): string[] {
  const fieldNames = listFieldNames(schema, value);
  const closest = findClosestName(key, fieldNames);
  if (closest !== undefined) return [closest];
  const parent = fieldNames.find((name) => listFieldNames(getChildSchema(schema, value, name)).includes(key));
  return parent === undefined ? [] : [parent, key];
}

function listFieldNames(schema: unknown, value?: unknown): string[] {
  const resolved = resolveSchema(schema, value);
  return resolved instanceof z.ZodObject ? listPublicFields(resolved).map(([name]) => name) : [];
}

/** `pulumi config set` stores a path as one key, unless it gets `--path`. The value is not shown, since it may be secret. */
function suggestNesting({ where }: ArgumentLocation, key: string): string {
  if (where !== "") return "Write each part of the path as a key of its own.";
  return `Set it with --path instead: ${shell`pulumi config rm ${key}`} && ${formatConfigSet(key, "VALUE")}`;
}

/**
 * Looks for the argument that the user meant: a similar name, a field of a nested map, or one at the top level.
 * Removing the key is advised only as a last resort, because the setting would silently be lost.
 */
function suggestArgument({ schema, value, where }: ArgumentLocation, key: string, root: z.ZodType): string {
  const meant = findMeantPath({ schema, value }, key);
  const hint = meant.length > 1 && where === "" ? " pulumi config set needs --path for that." : "";
  if (meant.length > 0) return `Did you mean ${meant.join(".")}?${hint}`;
  if (!listFieldNames(root).includes(key)) return "Remove it.";
  if (Object.hasOwn(moveOptionsSchema.shape, key))
    return "Move it under options in the stack's configuration.";
  return "Move it to the top level.";
}
