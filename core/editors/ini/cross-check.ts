/**
 * Compares an edited config.ini with its original, using an independent parser: `ini` from npm.
 *
 * That parser differs from Pegasus in these ways:
 *
 * - Of two equal keys, the last one counts.
 * - Quotes and backslashes have a meaning, and `^#` has none.
 * - `[a] ; comment` is not a header.
 * - `[a.b]` lies below `[a]`, so it can hide the key `b` of `[a]`.
 * - `key[]` is an array.
 *
 * The parser is therefore used mainly to confirm that no other key has changed. A new value is compared only if `ini`
 * read the old value the same way as Pegasus.
 */
import { decode } from "ini";
import { editNotVerified } from "../errors";
import { type IniChange, getIniValue } from "./parse-ini";

/** @throws `edit-not-verified` */
export function crossCheckWithIni(before: string, after: string, changes: readonly IniChange[]): void {
  const was = flatten(decode(before));
  const is = flatten(decode(after));
  const asked = new Map(changes.map((change) => [`${change.section}.${change.key}`, change]));
  // `ini` does not recognize some headers, such as `[a] ; comment`. It then adds their keys to the section before.
  const unseen = changes.filter(({ section, key }) => !is.has(`${section}.${key}`)).map(({ key }) => key);
  for (const path of new Set([...was.keys(), ...is.keys()])) {
    const change = asked.get(path);
    const seen = is.get(path);
    if (!change) {
      if (seen === was.get(path) || unseen.some((key) => path === key || path.endsWith(`.${key}`))) continue;
      throw editNotVerified("npm's ini", "a change of another key");
    }
    const understood = was.has(path) && was.get(path) === getIniValue(before, change.section, change.key);
    if (understood && seen !== change.value && !DIALECT.test(change.value))
      throw editNotVerified("npm's ini", "another value");
  }
}

/** `ini` reads values with these characters differently: as quotes, escapes or comments. */
const DIALECT = /["'\\#;]/;

/**
 * Maps each dotted path to its value as a string, since Pegasus has only strings. A key without a value maps to `true`.
 */
function flatten(value: unknown, path = "", found = new Map<string, string>()): Map<string, string> {
  if (typeof value !== "object" || value === null) return found.set(path, String(value));
  for (const [key, child] of Object.entries(value))
    flatten(child, path === "" ? key : `${path}.${key}`, found);
  return found;
}
