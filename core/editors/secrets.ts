/**
 * Finds the secrets in a configuration file, so that a diff can mask them.
 *
 * Secrets are recognized by name, without parsing, so they are also found in comments and in malformed files. The
 * matching errs on the side of masking too much.
 */
import type { TextSpan } from "./edit";

const SECRET_NAME_PATTERN =
  /identity|passw(?:or)?d|passphrase|pwd|secret|token|credential|digest|private_?key|access_?key|api_?key/i;

/** Matches a secret's name and the separator before its value, such as `password = `. */
const SECRET_PREFIX_PATTERN = new RegExp(
  `(?:${SECRET_NAME_PATTERN.source})[\\w.-]{0,64}["']?[ \\t]{0,64}[=: \\t][ \\t]{0,64}`,
  "i",
);

/**
 * Finds the content of elements such as `<identity>`, `<password>`, `<password_sha256_hex>` and `<secret_access_key>`,
 * and of attributes with such names. XML comments are searched too.
 */
export function findXmlSecrets(text: string): TextSpan[] {
  const spans: TextSpan[] = findUrlSecrets(text);
  const findContentEnd = createClosingTagFinder(text);
  for (const match of text.matchAll(/<([\w.:-]+)(?=[\s>])[^<>]*>/g)) {
    const [tag, name = ""] = match;
    if (tag.endsWith("/>") || !SECRET_NAME_PATTERN.test(name)) continue;
    const start = match.index + tag.length;
    spans.push({ offset: start, length: findContentEnd(name, start) - start });
  }
  for (const match of text.matchAll(/\s([\w.:-]+)\s*=\s*("[^"<]*"|'[^'<]*')/g)) {
    const [whole, name = "", quoted = ""] = match;
    if (!SECRET_NAME_PATTERN.test(name)) continue;
    spans.push({ offset: match.index + whole.length - quoted.length + 1, length: quoted.length - 2 });
  }
  return spans;
}

/**
 * Finds secrets in ini, properties and java.env files, including their comments: everything after a prefix such as
 * `password = ` or `-Djavax.net.ssl.trustStorePassword=`, up to the end of the line and of its continuation lines.
 */
export function findLineSecrets(text: string): TextSpan[] {
  const spans: TextSpan[] = findUrlSecrets(text);
  let offset = 0;
  let continues = false;
  for (const line of text.split("\n")) {
    const match: RegExpExecArray | null = continues ? null : SECRET_PREFIX_PATTERN.exec(line);
    const start: number | undefined = continues ? 0 : match ? match.index + match[0].length : undefined;
    if (start !== undefined) spans.push({ offset: offset + start, length: line.length - start });
    continues = start !== undefined && /\\\r?$/.test(line);
    offset += line.length + 1;
  }
  return spans;
}

/** Finds the password in every URL of the form `scheme://user:password@host`. */
function findUrlSecrets(text: string): TextSpan[] {
  return Array.from(
    text.matchAll(/(:\/\/[^/\s:@<>]{0,64}:)([^/\s@<>]{1,256})@/g),
    ({ index, 1: before = "", 2: secret = "" }) => ({
      offset: index + before.length,
      length: secret.length,
    }),
  );
}

/**
 * Finds where an element's content ends: at `</name`, or at the next tag when the element is never closed. Remembers
 * the last closing tag of each name, so that a file with thousands of elements is not searched from each of them to its
 * end.
 */
function createClosingTagFinder(text: string): (name: string, from: number) => number {
  const known = new Map<string, number>();
  return (name, from) => {
    let position = known.get(name);
    if (position === undefined || (position >= 0 && position < from)) {
      position = text.indexOf(`</${name}`, from);
      known.set(name, position);
    }
    if (position >= 0) return position;
    const next = text.indexOf("<", from);
    return next >= 0 ? next : text.length;
  };
}
