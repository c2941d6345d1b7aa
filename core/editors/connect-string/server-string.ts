/**
 * Reads and replaces the ZooKeeper servers in a setting that has them all in one string. The string keeps its notation, which
 * `split-server-string.ts` recognizes:
 *
 * | notation     | example                                   | separators read | separator written, if the string has none yet |
 * | ------------ | ----------------------------------------- | --------------- | --------------------------------------------- |
 * | `plain`      | `a:2181,b:2181/chroot`                    | `,`             | `,`                                           |
 * | `zk`         | `zk://a:2181,b:2181/mesos`                | `,` and `;`     | `,`, or `;` in BookKeeper's setting           |
 * | `bookkeeper` | `zk+hierarchical://a:2181;b:2181/ledgers` | `,` and `;`     | `;`                                           |
 * | `dubbo`      | `zookeeper://a:2181?backup=b:2181,c:2181` | `,`             | none: the further servers go into `backup`    |
 *
 * A string with a scheme may also have `user:password@` before its servers.
 */
import { replaceRange, type Edit } from "../edit";
import type { TextRange } from "../xml/tree";
import { editBackup } from "./dubbo-backup";
import { splitServerString, type Notation, type ServerString } from "./split-server-string";

export const DEFAULT_PORT = "2181";

/** @returns the servers as written, or undefined if the value is in none of the notations */
export function parseServerList(value: string): string[] | undefined {
  const parts = splitServerString(value);
  const { notation, servers, backup } = parts;
  const suffix = value.slice(servers.end);
  if (isOtherKindOfUrl(suffix) || hasSeveralRegistries(parts, suffix) || hasSlashInPassword(parts, suffix))
    return undefined;

  const allowsSemicolons = notation === "zk" || notation === "bookkeeper";
  const mainServers = value.slice(servers.start, servers.end).split(allowsSemicolons ? /[,;]/ : ",");
  const backupServers = backup ? value.slice(backup.valueStart, backup.end).split(",") : [];
  const serverList = [...mainServers, ...backupServers].map((server) => server.trim());
  return serverList.every(isServer) ? serverList : undefined;
}

/** In `http://host`, the unknown scheme `http:` has been taken for a server, and `//host` is the suffix after it. */
function isOtherKindOfUrl(suffix: string): boolean {
  return suffix.startsWith("//");
}

/** Dubbo separates several registries with `|` or `;`, and they may be different ensembles. */
function hasSeveralRegistries({ notation }: ServerString, suffix: string): boolean {
  return notation === "dubbo" && /[|;]/.test(suffix);
}

/**
 * In `zk://user:12/34@host`, the login is not recognized: `user:12` is taken for a server, and `/34@host` for a chroot. The `@` in
 * the suffix gives that away. An `@` after a `=` does not count, because it is part of a parameter's value.
 */
function hasSlashInPassword({ scheme }: ServerString, suffix: string): boolean {
  return scheme !== "" && /^[^=]*@/.test(suffix);
}

/** `zk1`, `zk1:2181` or `[2001:db8::1]:2181`. */
const SERVER_PATTERN = /^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d{1,5})?$/i;

/** Whether the text is a host with an optional port. An IPv6 address needs brackets. */
export function isServer(text: string): boolean {
  return SERVER_PATTERN.test(text);
}

/**
 * Returns the edits that make a string name these servers in the notation that it has.
 * @param key the setting's name
 */
export function editServerString(text: string, servers: readonly string[], key: string): Edit[] {
  const { notation, servers: serversRange, backup } = splitServerString(text);
  const writtenSeparator = /[,;]/.exec(text.slice(serversRange.start, serversRange.end))?.[0];
  // Dubbo gets its further servers in `backup`, unless the string shows that it lists them with separators.
  const usesBackupParameter =
    backup !== undefined || (notation === "dubbo" && writtenSeparator === undefined);
  if (usesBackupParameter) {
    const [firstServer = "", ...backupServers] = servers;
    return [replaceRange(serversRange, firstServer), ...editBackup(text, backup, backupServers.join())];
  }
  const separator = writtenSeparator ?? chooseSeparator(notation, key);
  return [replaceRange(serversRange, servers.join(separator))];
}

/** BookKeeper separates its servers with `;`, and all other programs with `,`. */
function chooseSeparator(notation: Notation, key: string): string {
  if (notation === "bookkeeper") return ";";
  // BookKeeper shares the scheme `zk://` with Mesos, so only the name of its setting, `metadataServiceUri`, identifies it.
  if (notation === "zk" && /metadata.?service.?uri/i.test(key)) return ";";
  return ",";
}

/** Locates the parts that may hold a password: the login before the servers, and every parameter except `backup`. */
export function findPrivateParts(text: string): TextRange[] {
  const { scheme, servers, backup } = splitServerString(text);
  const questionMark = text.indexOf("?", servers.end);
  const login = { start: scheme.length, end: servers.start };
  const parts = [login];
  if (backup) {
    const parametersBefore = { start: questionMark + 1, end: backup.start };
    const parametersAfter = { start: backup.end, end: text.length };
    parts.push(parametersBefore, parametersAfter);
  } else if (questionMark >= 0) {
    const allParameters = { start: questionMark + 1, end: text.length };
    parts.push(allParameters);
  }
  // A part that the string does not have is an empty range.
  return parts.filter(({ start, end }) => start < end);
}
