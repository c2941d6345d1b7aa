/** Describes values and schemas briefly, for the `found` and `expected` parts of a problem. */
import { z } from "zod";
import { isMap, type FieldMetadata } from "./schema-lookup";

const MAX_SHOWN_LENGTH = 80;

/** Describes an argument's value without revealing secrets or quoting long strings. */
export function formatFoundValue(value: unknown, { secret = false }: FieldMetadata): string {
  if (value === undefined || value === null) return "nothing";
  if (Array.isArray(value)) return value.length === 0 ? "an empty list" : "a list";
  if (isMap(value)) return Object.keys(value).length === 0 ? "an empty map" : "a map";
  if (typeof value !== "string")
    return secret ? `a ${typeof value}` : `the ${typeof value} ${JSON.stringify(value)}`;
  if (value === "") return "an empty text";
  if (secret) return "an invalid text";
  if (value.includes("://") && /[@?]/.test(value)) return "a text with a URL";
  return value.length > MAX_SHOWN_LENGTH || value.includes("\n")
    ? `a text of ${value.length} characters`
    : JSON.stringify(value);
}

/**
 * Describes the value that the schema expects, with an example if there is one.
 * @param rule the schema's own description, which says more than its type
 */
export function formatExpectedValue(
  schema: unknown,
  metadata: FieldMetadata,
  rule: string | undefined,
): string {
  const expected = rule ?? [formatSchemaType(schema), metadata.description].filter(Boolean).join(": ");
  const example = metadata.examples?.[0];
  const hasOwnExample = /such as|for example/.test(expected);
  if (example === undefined || hasOwnExample) return expected;
  return `${expected}, for example ${example}`;
}

/** Joins the words as `a, b or c`. */
export function formatAlternatives(words: readonly string[]): string {
  const last = words.at(-1) ?? "";
  return words.length < 2 ? last : `${words.slice(0, -1).join(", ")} or ${last}`;
}

function formatSchemaType(schema: unknown): string {
  if (schema instanceof z.ZodString) return "text";
  if (schema instanceof z.ZodNumber) return formatNumberRange(schema);
  if (schema instanceof z.ZodBoolean) return "true or false";
  if (schema instanceof z.ZodArray) return "a list";
  if (schema instanceof z.ZodObject || schema instanceof z.ZodRecord) return "a map";
  return "another value";
}

function formatNumberRange({ minValue, maxValue }: z.ZodNumber): string {
  // Ignore the largest safe integers, which zod reports as the limits of an unbounded integer.
  const toExplicitLimit = (value: number | null) =>
    value !== null && Math.abs(value) < Number.MAX_SAFE_INTEGER ? value : undefined;
  const min = toExplicitLimit(minValue);
  const max = toExplicitLimit(maxValue);
  if (min !== undefined && max !== undefined) return `a number from ${min} to ${max}`;
  if (min === 0) return "a number above 0";
  return min === undefined ? "a number" : `a number, ${min} or more`;
}
