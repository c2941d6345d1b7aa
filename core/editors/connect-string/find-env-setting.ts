/**
 * Locates a setting in a shell script or an environment file. It finds `KEY=value`, optionally exported or quoted, and also
 * `-DKEY=value` or `--KEY=value` inside another value.
 */
import type { Setting } from "./setting";

export function findEnvSetting(text: string, key: string): Setting[] {
  const assignments = [...text.matchAll(buildAssignmentPattern(key))];
  return assignments.filter(({ index }) => !isInComment(text, index)).map((match) => toSetting(text, match));
}

/** The pattern captures everything up to the `=`, then either an opening quote and a value, or a value without quotes. */
function buildAssignmentPattern(key: string): RegExp {
  const wordStart = `(?<=^|[\\s"'=;])`;
  const nameAndEquals = `((?:export +|-D|--)?${RegExp.escape(key)}=)`;
  const quotedValue = `(["'])([^\\s"']*)`;
  const bareValue = `([^\\s"';]*)`;
  return new RegExp(`${wordStart}${nameAndEquals}(?:${quotedValue}|${bareValue})`, "gm");
}

function isInComment(text: string, offset: number): boolean {
  const lineSoFar = text.slice(text.lastIndexOf("\n", offset) + 1, offset);
  const withoutStrings = lineSoFar.replace(/"[^"]*"|'[^']*'/g, "");
  return /(^|\s)#/.test(withoutStrings);
}

function toSetting(text: string, match: RegExpExecArray): Setting {
  const [, nameAndEquals = "", quote = "", quotedValue, bareValue] = match;
  const value = quotedValue ?? bareValue ?? "";
  const start = match.index + nameAndEquals.length + quote.length;
  const end = start + value.length;
  // In `KEY="a"$MORE` and in `KEY="a b"`, the value continues past the match. A whole value is followed by at most three
  // characters that end it: its closing quote, that of an enclosing value, and a separator.
  const isWholeValue = new RegExp(`^${quote}["']?(?:[\\s;]|$)`).test(text.slice(end, end + 3));
  return {
    value: isWholeValue ? value : undefined,
    start,
    end,
    whole: { start: match.index, end: end + quote.length },
    isShellWord: quote === "",
  };
}
