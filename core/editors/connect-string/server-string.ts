/**
 * The notations in which programs write their ZooKeeper servers as one string:
 *
 * ```
 * a:2181,b:2181/chroot                         ZooKeeper's connect string
 * zk:a:2181,b:2181/chroot                      Pulsar (`MetadataStoreFactoryImpl`), also after `metadata-store:`
 * zk+hierarchical://a:2181;b:2181/ledgers      BookKeeper (`ZKMetadataDriverBase.getZKServersFromServiceUri`)
 * zk://a:2181,b:2181/mesos                     Mesos
 * zookeeper://a:2181?backup=b:2181,c:2181      Dubbo (`URL.getBackupAddress`)
 * ```
 *
 * The patterns also match the escapes `\:`, `\=`, `\&` and `&amp;`, so they apply both to a value and to its text in a file.
 */
import { replaceRange, type Edit } from "../edit";
import type { TextRange } from "../xml/tree";

/** The parts of a string. All ranges are offsets in it. */
interface ServerString {
  /** Such as `zk:` or `zookeeper://`. Empty for a plain connect string. */
  readonly scheme: string;
  readonly servers: TextRange;
  /** Dubbo's parameter, from the `?` or `&` before it. */
  readonly backup?: TextRange & { readonly valueStart: number };
  readonly isDubbo: boolean;
}

const SERVER_PATTERN = /^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d{1,5})?$/i;

/** In `zk:2181`, `zk` is a host and not a scheme. */
const PREFIX_PATTERN =
  /^((?:metadata-store\\?:)?(?:(?:zookeeper|zk(?:\+\w+)?)\\?:\/\/|zk\\?:(?!\/|\d+\s*(?:[,/?]|$))))(?:[^/?@]*@)?/;

/** Whether the text is a host with an optional port. An IPv6 address needs brackets. */
export function isServer(text: string): boolean {
  return SERVER_PATTERN.test(text);
}

/** @returns the servers as written, or undefined if the value is in none of the notations */
export function parseServerList(value: string): string[] | undefined {
  const { scheme, servers, backup, isDubbo } = splitServerString(value);
  const rest = value.slice(servers.end);
  // Dubbo separates several registries with `|` or `;`, and they may be different ensembles.
  if (rest.startsWith("//") || (isDubbo && /[|;]/.test(rest))) return undefined;
  // The start of a login such as `user:12/34@` would be taken for a server, and its end for a chroot.
  if (scheme !== "" && /^[^=]*@/.test(rest)) return undefined;
  const all = [
    ...value.slice(servers.start, servers.end).split(scheme === "" || isDubbo ? "," : /[,;]/),
    ...(backup ? value.slice(backup.valueStart, backup.end).split(",") : []),
  ].map((server) => server.trim());
  return all.every(isServer) ? all : undefined;
}

/**
 * Returns the edits that make a string name these servers in the notation that it has.
 * @param key the setting's name. BookKeeper and Mesos share the scheme `zk://`, so it decides if there is only one server
 */
export function editServerString(text: string, servers: readonly string[], key: string): Edit[] {
  const parts = splitServerString(text);
  const { scheme, backup } = parts;
  const written = text.slice(parts.servers.start, parts.servers.end);
  const separator = /[,;]/.exec(written)?.[0];
  if (!backup && (!parts.isDubbo || separator !== undefined)) {
    const isBookKeeper = /^(metadata-store|zk\+)/.test(scheme) || /metadata.?service.?uri/i.test(key);
    return [replaceRange(parts.servers, servers.join(separator ?? (scheme && isBookKeeper ? ";" : ",")))];
  }
  const [first = "", ...others] = servers;
  return [replaceRange(parts.servers, first), ...editBackup(text, parts, others.join())];
}

/** Locates the parts that may hold a password: the login before the servers, and every parameter except `backup`. */
export function findPrivateParts(text: string): TextRange[] {
  const { scheme, servers, backup } = splitServerString(text);
  const query = text.indexOf("?", servers.end);
  const end = text.length;
  const parameters = backup
    ? [
        { start: query + 1, end: backup.start },
        { start: backup.end, end },
      ]
    : [{ start: query < 0 ? end : query + 1, end }];
  return [{ start: scheme.length, end: servers.start }, ...parameters].filter(
    (part) => part.start < part.end,
  );
}

function splitServerString(text: string): ServerString {
  const [prefix = "", scheme = ""] = PREFIX_PATTERN.exec(text) ?? [];
  const [list = ""] = text.slice(prefix.length).split(/[/?]/);
  const servers = { start: prefix.length, end: prefix.length + list.length };
  // Dubbo takes the scheme from a separate setting if the address has none.
  const isDubbo = scheme.startsWith("zookeeper") || (scheme === "" && text[servers.end] === "?");
  const found = isDubbo ? /((?:\?|\\?&(?:amp;)?)backup\\?=)[^&]*/.exec(text) : null;
  if (!found) return { scheme, servers, isDubbo };
  const { index: start, 0: parameter, 1: name = "" } = found;
  const backup = { start, valueStart: start + name.length, end: start + parameter.length };
  return { scheme, servers, isDubbo, backup };
}

function editBackup(text: string, { backup }: ServerString, list: string): Edit[] {
  if (!backup) {
    const content = `${text.includes("?") ? "&" : "?"}backup=${list}`;
    return list === "" ? [] : [{ offset: text.length, length: 0, content }];
  }
  const { start, valueStart, end } = backup;
  if (list !== "") return [replaceRange({ start: valueStart, end }, list)];
  // If the first of several parameters is removed, the next one takes its place after the `?`.
  const next = text[start] === "?" ? /^&(?:amp;)?/.exec(text.slice(end))?.[0] : undefined;
  return [replaceRange(next === undefined ? backup : { start: start + 1, end: end + next.length }, "")];
}
