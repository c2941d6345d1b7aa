/**
 * Works out which option of a union the user has meant, for `problems.ts`.
 *
 * An argument such as `strategy` may have several forms: a word such as `live`, or a map such as `{ kind: tree, roots: … }`. If
 * a value fits none of them, zod reports why each option has failed. The user wants to hear only about the option that they
 * were trying to write.
 */
import { z } from "zod";
import type { ArgumentLocation } from "./argument-location";
import { listAllowedValues } from "./invalid-value";
import { findClosestOption, resolveSchema } from "./schema-lookup";

type Issue = z.core.$ZodIssue;

/** Why a value fits no option of its union. */
export type UnionMistake =
  /** The options are told apart by the field `kind`, which is missing or misspelt: `{ kind: tre }`. */
  | { readonly mistake: "unknown kind"; readonly allowedKinds: string[] }
  /** The value has the form of one option, but breaks that option's rules: `{ kind: tree }` lacks `roots`. */
  | { readonly mistake: "flawed option"; readonly issues: Issue[] }
  /** The value has the form of no option: `lvie`. The allowed words, such as `live`, serve to suggest a correction. */
  | { readonly mistake: "no close option"; readonly allowedWords: string[] };

export function classifyUnionIssue(
  union: ArgumentLocation,
  issue: z.core.$ZodIssueInvalidUnion,
): UnionMistake {
  const issuesByOption = issue.errors;
  // Without a known `kind`, zod tries no option at all.
  if (issuesByOption.length === 0) return { mistake: "unknown kind", allowedKinds: listAllowedValues(issue) };

  const issuesOfClosestOption = issuesByOption[findClosestOption(union.schema, union.value)] ?? [];
  const hasFormOfOption = !issuesOfClosestOption.some(rejectsWholeValue);
  if (hasFormOfOption)
    return { mistake: "flawed option", issues: prefixPaths(issuesOfClosestOption, issue.path) };

  const allowedWords = issuesByOption.flat().filter(isAboutWholeValue).flatMap(listAllowedValues);
  return { mistake: "no close option", allowedWords };
}

function rejectsWholeValue(issue: Issue): boolean {
  return isAboutWholeValue(issue) && MISMATCH_CODES.has(issue.code);
}

/** The paths of an option's issues are relative to the union's value. */
function isAboutWholeValue({ path }: Issue): boolean {
  return path.length === 0;
}

/** The codes with which zod rejects a value outright, unlike those about its size or its keys. */
const MISMATCH_CODES: ReadonlySet<Issue["code"]> = new Set([
  "invalid_type",
  "invalid_value",
  "invalid_format",
  "invalid_union",
  "invalid_key",
  "invalid_element",
]);

/**
 * Checks whether keys that zod calls unknown belong to another option of a union.
 *
 * If one option fails only because of surplus keys, zod reports just those keys, which can mislead. Take the options `{ url }`
 * and `{ url, port: number }`, and the value `{ url: a, port: x }`. Zod reports that `port` is an unknown key, but the user
 * meant the second option, and needs to hear that `port` is not a number.
 * @returns the issues of the option that has the keys, or undefined if the keys are really unknown
 */
export function findIssuesOfOptionWithKeys(
  { schema, value }: ArgumentLocation,
  { keys, path }: z.core.$ZodIssueUnrecognizedKeys,
): Issue[] | undefined {
  const closestOption = resolveSchema(schema, value);
  if (!(closestOption instanceof z.ZodObject)) return undefined;
  if (!keys.some((key) => Object.hasOwn(closestOption.shape, key))) return undefined;
  const { error } = closestOption.safeParse(value);
  return error && prefixPaths(error.issues, path);
}

/** Makes the paths of an option's issues start at the root of the arguments, given the path of the union. */
function prefixPaths(issues: readonly Issue[], unionPath: Issue["path"]): Issue[] {
  return issues.map((issue) => ({ ...issue, path: [...unionPath, ...issue.path] }));
}
