/**
 * Reads and replaces the ZooKeeper servers in a setting whose value is one string, such as `zk1:2181,zk2:2181/chroot`.
 * `server-string.ts` knows the notations of such a string, and this file fits them into the surrounding file.
 *
 * A value has two forms. The *decoded* value is what the program reads, and the *written* value is how it stands in the
 * file, with escapes such as `zk1\:2181`. The servers are read from the decoded value. The edits are made in the written
 * value, so that the rest of it keeps its escapes.
 */
import { applyEdits, insertAt, type Edit } from "../edit";
import type { TextRange } from "../xml/tree";
import { unquotedUrlError } from "./errors";
import type { Format, SettingLocation } from "./find-setting";
import { editServerString, findPrivateParts, parseServerList } from "./server-string";
import { subtractRanges, type ServerSetting, type Setting } from "./setting";

interface StringSetting {
  readonly setting: Setting;
  readonly decoded: string;
  readonly written: string;
}

/** @returns undefined if the value is in none of the known notations */
export function interpretStringSetting(
  text: string,
  setting: Setting,
  place: SettingLocation,
): ServerSetting | undefined {
  const decoded = setting.value;
  if (decoded === undefined) return undefined;
  const written = text.slice(setting.start, setting.end);
  const servers = parseServerList(decoded);
  if (!servers || hasMarkup(written)) return undefined;
  if (isCutOffByShell(text, setting)) throw unquotedUrlError(place.key);
  return {
    servers,
    value: decoded,
    shown: listShownRanges(setting, written),
    edit: (newServers) => computeEdits({ setting, decoded, written }, newServers, place),
  };
}

/** Markup inside the value would be overwritten together with the servers. */
function hasMarkup(written: string): boolean {
  const isYamlBlockScalar = written.startsWith(">") || written.startsWith("|");
  const hasXmlCommentOrCdata = written.includes("<");
  return isYamlBlockScalar || hasXmlCommentOrCdata;
}

/** A `;` that is followed by another server or a path, and not by a shell command or an assignment. */
const MORE_SERVERS_PATTERN = /^;[^\s=]*[:/]/;

/**
 * In the unquoted `KEY=zk://a:2181;b:2181/ledgers`, a shell ends the value at the `;`, but a program that reads the file
 * itself does not. So it is unclear which servers the setting names.
 */
function isCutOffByShell(text: string, { isShellWord: isUnquoted, end }: Setting): boolean {
  return isUnquoted === true && MORE_SERVERS_PATTERN.test(text.slice(end));
}

/** A diff may show the whole setting with its name, except for the parts of the value that may hold a secret. */
function listShownRanges({ whole, start: valueStart }: Setting, written: string): TextRange[] {
  const privateRanges = findPrivateParts(written).map(({ start, end }) => ({
    start: valueStart + start,
    end: valueStart + end,
  }));
  return subtractRanges(whole, privateRanges);
}

function computeEdits(
  { setting, decoded, written }: StringSetting,
  newServers: readonly string[],
  { key, format }: SettingLocation,
): Edit[] {
  // YAML may misread the new value unless it is put in quotes.
  const newValue = replaceServers(decoded, newServers, key);
  const needsQuotes = setting.needsQuotes?.(newValue);

  const edits = editServerString(written, newServers, key).map(({ offset, length, content }) => ({
    offset: setting.start + offset,
    length,
    content: escapeContent(content, written, format),
  }));
  // Some URLs separate their servers with `;` or `&`, at which a shell would end an unquoted value.
  const addsShellSeparator = edits.some(({ content }) => /[;&]/.test(content));
  if (setting.isShellWord && addsShellSeparator) throw unquotedUrlError(key);

  if (needsQuotes) edits.push(insertAt(setting.start, '"'), insertAt(setting.end, '"'));
  return edits;
}

/** Replaces the servers in a decoded value, and keeps its notation. */
export function replaceServers(value: string, servers: readonly string[], key: string): string {
  return applyEdits(value, editServerString(value, servers, key));
}

function escapeContent(content: string, written: string, format: Format): string {
  if (format === "xml") return content.replaceAll("&", "&amp;");
  // Keep the escapes if the file was written by Java's `Properties.store`.
  return written.includes("\\:") ? content.replace(/[:=]/g, "\\$&") : content;
}
