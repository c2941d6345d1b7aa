/**
 * Decides which arguments are secret, and which are shown in plans, reports and journals. The schema declares the secret fields. Any
 * other text is secret too if it has a URL with a password, whether or not the user has marked it.
 */
import { getChildSchema, getFieldMetadata, isMap, resolveSchema } from "./schema-lookup";

/** A value somewhere within a resource's arguments, with its schema and the keys that lead to it. */
export interface Argument {
  readonly schema: unknown;
  readonly value: unknown;
  readonly path: readonly string[];
}

/** Captures the password in `scheme://user:password@host`. As for a URL's parser, the last `@` ends it. */
const URL_PASSWORD = /:\/\/[^\s/:]*:([^\s/]+)@/g;
/** Matches `$PASSWORD`, `"${PASSWORD}"` and `$(get-password)`, with which a command fetches a password that is not in its text. */
const SHELL_SUBSTITUTION = /^["']*(?:\$[A-Za-z_{(]|`)/;
/** Matches a URL with a login, or with a parameter such as `X-Amz-Signature`, `sig` or `private_token`. */
const URL_WITH_CREDENTIALS =
  /^\s*https?:\/\/(?:\S*@|\S*[?&][\w.-]*(?:sig|token|key|secret|credential|auth|pass|pwd|jwt|hmac)[\w.-]*=)/i;

/** Whether Pulumi must encrypt the value. */
export function isSecret(schema: unknown, value: unknown): boolean {
  if (getFieldMetadata(schema).secret) return true;
  return typeof value === "string" && listUrlPasswords(value).length > 0;
}

/** Whether plans, reports and journals omit an argument: it is declared secret, or it is a part of an SSH login. */
export function staysHidden(schema: unknown, path: readonly string[]): boolean {
  return getFieldMetadata(schema).secret === true || isLoginField(path);
}

/** Whether the path leads into a connection, but not to its `host`. */
export function isLoginField(path: readonly string[]): boolean {
  const position = path.lastIndexOf("connection");
  const field = position === -1 ? undefined : path[position + 1];
  return field !== undefined && field !== "host";
}

export function isCommand({ schema, value }: Argument): boolean {
  // In a union, the flag may be on the union itself, or only on the option that this value matches.
  return [schema, resolveSchema(schema, value)].some((candidate) => getFieldMetadata(candidate).isCommand);
}

/** Lists the entries of a map or the elements of a list. Any other value has none. */
export function listChildren({ schema, value, path }: Argument): Argument[] {
  if (!isMap(value) && !Array.isArray(value)) return [];
  return Object.entries(value).map(([key, inner]: [string, unknown]) => ({
    schema: getChildSchema(schema, value, key),
    value: inner,
    path: [...path, key],
  }));
}

/** Lists the passwords of all URLs in a text, such as a command. */
export function listUrlPasswords(text: string): string[] {
  const passwords = Array.from(text.matchAll(URL_PASSWORD), ([, password = ""]) => password);
  return passwords.filter((password) => !SHELL_SUBSTITUTION.test(password));
}

export function isUrlWithCredentials(text: string): boolean {
  return URL_WITH_CREDENTIALS.test(text);
}

/** Shortens each URL in a text to its server and its file's name. Mirrors take tokens in the login, the query and the directories. */
export function abbreviateUrls(text: string): string {
  return text.replace(/\b\w+:\/\/\S+/g, (written) => {
    const url = URL.parse(written);
    // An `@` further on means that a `/`, `?` or `#` in the password has made the parser take the login for the server.
    if (!url || `${url.pathname}${url.search}${url.hash}`.includes("@"))
      return `${written.split(":")[0]}://…`;
    const [fileName, ...directories] = url.pathname.split("/").slice(1).reverse();
    return `${url.protocol}//${url.host}/${directories.length > 0 ? "…/" : ""}${fileName ?? ""}`;
  });
}
