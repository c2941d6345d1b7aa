/**
 * Converts zod issues into problems that give the argument's path, the value found, the value expected (with an
 * example) and a fix. Zod's own messages are written for programmers and are never shown.
 */
import { z } from "zod";
import { defineProblem, type Problem } from "../engine/errors";
import { formatExpected, formatFound, formatList } from "./describe";
import { aboutOf, isMap, meantFor, nearestOption, schemaUnder } from "./place";
import { nearestName } from "./suggest";

type Issue = z.core.$ZodIssue;

interface Place {
  readonly schema: unknown;
  readonly value: unknown;
  /** The path in the arguments, such as `source.hosts.zk1`. */
  readonly where: string;
}

/** A problem reported by a custom refinement. See {@link createCustomIssue}. */
export type OwnWords = Omit<Problem, "where">;

/** Builds the argument of zod's `addIssue` for a refinement that words its own problem. */
export function problemIn(path: readonly PropertyKey[], words: OwnWords) {
  return { code: "custom" as const, path: [...path], message: words.expected, params: { ...words } };
}

export function checkIssue(schema: z.ZodType, value: unknown, issue: Issue): Problem[] {
  const place = issue.path.reduce(under, { schema, value, where: "" });
  switch (issue.code) {
    case "unrecognized_keys":
      return issue.keys.map((key) => checkKey(place, key));
    case "invalid_union":
      return checkChoice(place, issue, (deeper) => checkIssue(schema, value, deeper));
    case "invalid_value":
      return [checkWord(place, wordsIn(issue))];
    case "invalid_key":
      return [checkName(place, issue)];
    case "custom":
      return [isOwn(issue.params) ? { where: place.where, ...issue.params } : check(place, issue.message)];
    case "invalid_format":
      return [check(place, issue.message)];
    default:
      return [check(place)];
  }
}

function under({ schema, value, where }: Place, key: PropertyKey): Place {
  // Some lists may be written as maps, in which case the path uses the key instead of the index.
  const isListed = typeof key === "number" && isMap(value);
  const name = isListed ? (Object.keys(value)[key] ?? String(key)) : String(key);
  return {
    schema: schemaUnder(schema, value, key),
    value: isMap(value) || Array.isArray(value) ? (value as Record<string, unknown>)[name] : undefined,
    where: where === "" ? name : `${where}.${name}`,
  };
}

/** @param rule what the value must be, in the schema's own words */
function check(place: Place, rule?: string): Problem {
  const about = aboutOf(place.schema);
  const at = meantFor(place.schema, place.value);
  return {
    code: isNothing(place.value) ? "argument-missing" : "argument-invalid",
    where: place.where || "arguments",
    found: formatFound(place.value, about),
    expected: formatExpected(at, about, rule ?? (isNothing(place.value) ? about.description : undefined)),
    fix: adviceFor(place, at),
  };
}

/** An empty value in YAML is null. */
function isNothing(value: unknown): boolean {
  return value === undefined || value === null;
}

/** Suggests a fix for a value of the wrong type. Often YAML parsed the value differently than the user intended. */
function adviceFor({ value, where }: Place, wanted: unknown): string {
  const key = where.split(".").at(-1) ?? "it";
  const wantsMap = wanted instanceof z.ZodRecord || wanted instanceof z.ZodObject;
  if (isNothing(value)) return `Add ${where || "them"}.`;
  if (wanted instanceof z.ZodString && (typeof value === "number" || typeof value === "boolean"))
    return "Put it in quotes.";
  if (wanted instanceof z.ZodNumber && typeof value === "string" && /^\d+$/.test(value))
    return `Write it without quotes: ${key}: ${value}.`;
  if (wanted instanceof z.ZodBoolean) return `Write ${key}: true or ${key}: false, without quotes.`;
  if (wantsMap && Array.isArray(value)) return "Write a name in place of each dash.";
  if (wantsMap && !isMap(value)) return "Write it as in the example.";
  if (wanted instanceof z.ZodArray && !Array.isArray(value)) return "Put it in brackets: [ … ].";
  if (typeof value === "string" && value.startsWith("~"))
    return "Write the whole path: ~ is not expanded on the hosts.";
  return `Correct ${where || "them"}.`;
}

const checkKey = defineProblem("argument-unknown", (place: Place, key: string) => {
  const at = meantFor(place.schema, place.value);
  const known = at instanceof z.ZodObject ? Object.keys(at.shape) : [];
  // The most common mistake is a key that is one level too high: `host` belongs into `connection`.
  const deeper = known.find((one) => {
    const inner = at instanceof z.ZodObject ? meantFor(at.shape[one], undefined) : undefined;
    return inner instanceof z.ZodObject && Object.hasOwn(inner.shape, key);
  });
  const meant = nearestName(key, known) ?? (deeper === undefined ? undefined : `${deeper}.${key}`);
  return {
    where: place.where === "" ? key : `${place.where}.${key}`,
    found: "an argument that does not exist",
    expected: known.length > 0 ? `one of ${known.join(", ")}` : "no such argument",
    fix: meant === undefined ? "Remove it." : `Did you mean ${meant}?`,
  };
});

/** Reports only the issues of the union option that the user most likely meant. */
function checkChoice(
  place: Place,
  issue: z.core.$ZodIssueInvalidUnion,
  checkDeeper: (issue: Issue) => Problem[],
): Problem[] {
  // The discriminator `kind` is missing or has an unknown value.
  if (issue.errors.length === 0) return [checkWord(place, wordsIn(issue))];
  const errors = issue.errors[nearestOption(place.schema, place.value)] ?? [];
  const isAllWrong = errors.some(({ path, code }) => path.length === 0 && code.startsWith("invalid"));
  const words = issue.errors.flat().flatMap((one) => (one.path.length === 0 ? wordsIn(one) : []));
  if (isAllWrong) return [checkWord(place, words, aboutOf(place.schema).description)];
  return errors.flatMap((one) => checkDeeper({ ...one, path: [...issue.path, ...one.path] }));
}

function wordsIn(issue: object): string[] {
  const words: unknown = "options" in issue ? issue.options : "values" in issue ? issue.values : [];
  return Array.isArray(words) ? words.map(String) : [];
}

/** Describes a value that is not among the allowed words, and suggests the closest word. */
function checkWord(place: Place, words: readonly string[], rule = formatList(words)): Problem {
  const meant = typeof place.value === "string" ? nearestName(place.value, words) : undefined;
  const problem = check(place, rule);
  return meant === undefined ? problem : { ...problem, fix: `Did you mean ${meant}?` };
}

/** A key that the user chooses, such as a host's short name, contains forbidden characters. */
const checkName = defineProblem(
  "argument-name-invalid",
  (place: Place, issue: z.core.$ZodIssueInvalidKey) => ({
    where: place.where,
    found: "a name that cannot be used",
    expected: issue.issues[0]?.message ?? "another name",
    fix: "Choose another name.",
  }),
);

function isOwn(params: unknown): params is OwnWords {
  return isMap(params) && typeof params["found"] === "string";
}
