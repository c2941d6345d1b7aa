/**
 * Replaces the values of all secret arguments wherever they appear, also in the output of the user's own commands. Reports
 * and plan pages use it, and `migration/session/concealed.ts` does for the journal, the progress and errors.
 */

const SECRET_KEY = /passw(?:or)?d|passphrase|privateKey$|secret|token|superDigest/i;
const STRUCK = "•••";

/** All values in `args` with a name that means a secret, in the forms in which they may be printed. */
export function secretsIn(args: unknown): string[] {
  if (typeof args !== "object" || args === null) return [];
  return Object.entries(args).flatMap(([key, value]: [string, unknown]) => {
    // `user:password` each.
    if (key === "digests" && Array.isArray(value))
      return value.flatMap((one) => formsOf(String(one).replace(/^[^:]*:/, "")));
    if (typeof value !== "string") return secretsIn(value);
    return SECRET_KEY.test(key) ? formsOf(value) : [];
  });
}

/** A private key has many lines, and an error may quote a single one. Errors quote as JSON, and `set -x` as a shell. */
function formsOf(secret: string): string[] {
  const quoted = [JSON.stringify(secret).slice(1, -1), secret.replaceAll("'", "'\\''")];
  return [...new Set([secret, ...secret.split("\n"), ...quoted])].filter((part) => part.trim().length > 3);
}

/** The same value, with all secrets replaced in all texts. */
export function conceal<T>(value: T, secrets: readonly string[]): T {
  const longestFirst = [...new Set(secrets)].sort((a, b) => b.length - a.length);
  return concealWith(value, longestFirst) as T;
}

function concealWith(value: unknown, secrets: readonly string[]): unknown {
  if (typeof value === "string") {
    return secrets.reduce((text, secret) => text.replaceAll(secret, STRUCK), value);
  }
  if (Array.isArray(value)) return value.map((one) => concealWith(one, secrets));
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, concealWith(inner, secrets)]));
}
