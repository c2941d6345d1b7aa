/** Checks the user's arguments against a schema. Returns a problem for every mistake, and never throws. */
import type { z } from "zod";
import type { Problem } from "../engine/errors";
import { checkIssue } from "./problems";

let isStored = false;

/**
 * Reads arguments that were accepted before, maybe by an earlier version. They must stay readable, or the stack could
 * be neither rolled back nor destroyed. So rules that ask {@link isNewInput} do not apply.
 */
export function readStored<T extends z.ZodType>(
  schema: T,
  value: unknown,
): ReturnType<typeof readArguments<T>> {
  isStored = true;
  try {
    return readArguments(schema, value);
  } finally {
    isStored = false;
  }
}

/** For a rule of a schema that earlier versions did not have. zod has no other way to pass this to a refinement. */
export function isNewInput(): boolean {
  return !isStored;
}

export function readArguments<T extends z.ZodType>(
  schema: T,
  value: unknown,
): { readonly args: z.output<T> } | { readonly problems: Problem[] } {
  const result = schema.safeParse(value);
  if (result.success) return { args: result.data };
  return { problems: result.error.issues.flatMap((issue) => checkIssue(schema, value, issue)) };
}
