/** The problem for an argument that is missing or has a value that its schema rejects, with a fix that fits the likely mistake. */
import { z } from "zod";
import type { Problem } from "../engine/errors";
import type { ArgumentLocation } from "./argument-location";
import { formatAlternatives, formatExpectedValue, formatFoundValue } from "./describe";
import { getFieldMetadata, isMap, resolveSchema } from "./schema-lookup";
import { findClosestName } from "./suggest";

/** @param rule what the value must be, in the schema's own words */
export function describeInvalidValue(location: ArgumentLocation, rule?: string): Problem {
  const { schema, value, where } = location;
  const metadata = getFieldMetadata(schema);
  const expectedSchema = resolveSchema(schema, value);
  const defaultRule = isMissing(value)
    ? metadata.description
    : findFormatBrokenByNumber(expectedSchema, value);
  return {
    code: isMissing(value) ? "argument-missing" : "argument-invalid",
    where: where || "arguments",
    found: formatFoundValue(value, metadata),
    expected: formatExpectedValue(expectedSchema, metadata, rule ?? defaultRule),
    fix: suggestFix(location, expectedSchema),
  };
}

/** Describes a value that is not among the allowed words, and suggests the closest word. */
export function describeInvalidEnum(
  location: ArgumentLocation,
  words: readonly string[],
  rule = formatAlternatives(words),
): Problem {
  const suggestion = typeof location.value === "string" ? findClosestName(location.value, words) : undefined;
  const problem = describeInvalidValue(location, rule);
  return suggestion === undefined ? problem : { ...problem, fix: `Did you mean ${suggestion}?` };
}

/** Quotes do not help a number such as `version: 3.9`, which is wrong as a text too. A huge number was rounded, so its text is unknown. */
function findFormatBrokenByNumber(schema: unknown, value: unknown): string | undefined {
  if (!(schema instanceof z.ZodString) || typeof value !== "number" || value > Number.MAX_SAFE_INTEGER)
    return undefined;
  return schema.safeParse(String(value)).error?.issues.find(({ code }) => code === "invalid_format")?.message;
}

/** Null counts as missing, because YAML parses an empty value as null. */
function isMissing(value: unknown): boolean {
  return value === undefined || value === null;
}

/** Suggests a fix for a value of the wrong type. Often YAML parsed the value differently than the user intended. */
function suggestFix({ value, where }: ArgumentLocation, expectedSchema: unknown): string {
  const key = where.split(".").at(-1) ?? "it";
  const wantsMap = expectedSchema instanceof z.ZodRecord || expectedSchema instanceof z.ZodObject;
  if (isMissing(value)) return `Add ${where || "them"}.`;
  const isUnquoted =
    expectedSchema instanceof z.ZodString && (typeof value === "number" || typeof value === "boolean");
  if (isUnquoted && findFormatBrokenByNumber(expectedSchema, value) === undefined) return "Put it in quotes.";
  if (expectedSchema instanceof z.ZodNumber && typeof value === "string" && /^\d+$/.test(value))
    return `Write it without quotes: ${key}: ${value}.`;
  if (expectedSchema instanceof z.ZodBoolean) return `Write ${key}: true or ${key}: false, without quotes.`;
  if (wantsMap && Array.isArray(value)) return "Write a name in place of each dash.";
  if (wantsMap && !isMap(value)) return "Write it as in the example.";
  if (expectedSchema instanceof z.ZodArray && !Array.isArray(value)) return "Put it in brackets: [ … ].";
  if (typeof value === "string" && value.startsWith("~"))
    return "Write the whole path: ~ is not expanded on the hosts.";
  return `Correct ${where || "them"}.`;
}

/** Zod lists the allowed values as `options` for a discriminated union, and as `values` for an enum or a literal. */
export function listAllowedValues(issue: object): string[] {
  const { options, values } = issue as { options?: unknown; values?: unknown };
  const words = options ?? values;
  return Array.isArray(words) ? words.map(String) : [];
}
