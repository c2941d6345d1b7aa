/** Checks the user's arguments against a schema. Returns a problem for every mistake, and never throws. */
import type { z } from "zod";
import { formatProblem, type Problem } from "../engine/errors";
import { isAboutKey, toArgumentProblems } from "./problems";
import { listUnknownPaths, UNKNOWN_VALUE } from "./unknown-values";

export function readArguments<T extends z.ZodType>(
  schema: T,
  value: unknown,
): { readonly args: z.output<T> } | { readonly problems: Problem[] } {
  const result = schema.safeParse(value);
  if (result.success) return { args: result.data };
  const problems = result.error.issues.flatMap((issue) => toArgumentProblems(schema, value, issue));
  // Two options of a union may find the same mistake.
  const problemsByText = new Map(problems.map((problem) => [formatProblem(problem), problem]));
  return { problems: [...problemsByText.values()] };
}

/** Returns the schema's problems that no unknown value can be the cause of. */
export function validateKnownValues(schema: z.ZodType, args: unknown): Problem[] {
  const result = readArguments(schema, args);
  if (!("problems" in result)) return [];
  const unknownPaths = listUnknownPaths(args);
  return result.problems.filter((problem) => !mayBeCausedByUnknownValue(problem, unknownPaths));
}

function mayBeCausedByUnknownValue(problem: Problem, unknownPaths: readonly string[]): boolean {
  if (isAboutKey(problem)) return false;
  if (formatProblem(problem).includes(UNKNOWN_VALUE)) return true;
  return unknownPaths.some((path) => isAtOrBelow(problem.where, path) || isAtOrBelow(path, problem.where));
}

function isAtOrBelow(path: string, ancestor: string): boolean {
  return path === ancestor || path.startsWith(`${ancestor}.`);
}
