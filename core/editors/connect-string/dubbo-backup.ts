/**
 * Finds and edits the parameter `backup`, in which Dubbo lists all its ZooKeeper servers but the first:
 * `zookeeper://a:2181?timeout=5000&backup=b:2181,c:2181`.
 *
 * The text may be a value as it stands in a file. A properties file can have `\=` and `\&` there, and XML has `&amp;`.
 */
import { insertAt, replaceRange, type Edit } from "../edit";
import type { TextRange } from "../xml/tree";

/** The range begins with the `?` or `&` before the parameter. */
export interface BackupParameter extends TextRange {
  /** Where its list of servers begins. */
  readonly valueStart: number;
}

/** `?backup=b:2181,c:2181` or `&backup=…`. Captures everything before the servers. */
const BACKUP_PARAMETER_PATTERN = /((?:\?|\\?&(?:amp;)?)backup\\?=)[^&]*/;

export function findBackupParameter(text: string): BackupParameter | undefined {
  const match = BACKUP_PARAMETER_PATTERN.exec(text);
  if (!match) return undefined;
  const [parameter, name = ""] = match;
  const start = match.index;
  return { start, valueStart: start + name.length, end: start + parameter.length };
}

/**
 * Adds, changes or removes Dubbo's `backup` parameter.
 * @param list the servers, separated by commas. If it is empty, the parameter is removed.
 */
export function editBackup(text: string, backup: BackupParameter | undefined, list: string): Edit[] {
  if (list === "") return backup ? [removeParameter(text, backup)] : [];
  if (backup) return [replaceRange({ start: backup.valueStart, end: backup.end }, list)];
  return [insertAt(text.length, `${text.includes("?") ? "&" : "?"}backup=${list}`)];
}

function removeParameter(text: string, { start, end }: TextRange): Edit {
  const nextSeparator = /^&(?:amp;)?/.exec(text.slice(end))?.[0];
  // If the first of several parameters is removed, the next one takes its place after the `?`.
  if (text[start] === "?" && nextSeparator)
    return replaceRange({ start: start + 1, end: end + nextSeparator.length }, "");
  return replaceRange({ start, end }, "");
}
