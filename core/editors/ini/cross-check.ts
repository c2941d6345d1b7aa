/**
 * Compares an edited config.ini with its original, using a reader that is not ours: `ini` from npm.
 *
 * That reader differs from Pegasus in some points:
 *
 * - Of two equal keys, the last one counts.
 * - Quotes and backslashes have a meaning, and `^#` has none.
 * - `[a] ; comment` is not a header.
 * - `[a.b]` lies below `[a]`, so it can hide the key `b` of `[a]`.
 * - `key[]` is an array.
 *
 * So it is not asked for a value, but whether the two texts differ in any key that was not to be changed. The new value
 * is compared only where `ini` has read the old one as Pegasus does.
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

/** Every value by its path with dots, as text, since Pegasus has only text. A key without a value is `true`. */
function flatten(value: unknown, path = "", found = new Map<string, string>()): Map<string, string> {
  if (typeof value !== "object" || value === null) return found.set(path, String(value));
  for (const [key, child] of Object.entries(value))
    flatten(child, path === "" ? key : `${path}.${key}`, found);
  return found;
}
