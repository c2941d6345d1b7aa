/**
 * Reads and changes the ZooKeeper servers in a setting, which is either a string (see `server-string.ts`) or a YAML list.
 * Every other byte of the file stays as it is.
 */
import { applyEdits, replaceRange, type Edit, type TextSpan } from "../edit";
import { EditError, editNotVerifiedError } from "../errors";
import { getLineNumber } from "../text";
import type { TextRange } from "../xml/tree";
import { findSetting, type Format, type Setting } from "./find-setting";
import { editServerString, findPrivateParts, isServer, parseServerList } from "./server-string";
import { editYamlList, type YamlList } from "./yaml-list";

export interface SettingLocation {
  readonly format: Format;
  readonly key: string;
  /** The number of a YAML document, from 1. @default the only one that has the key */
  readonly document?: number;
}

/** A setting that names servers. */
interface ServerSetting {
  readonly servers: string[];
  /** The decoded string, with its chroot and parameters. Undefined for a list. */
  readonly value?: string;
  /** The parts of the file that may be shown. */
  readonly shown: readonly TextRange[];
  edit(servers: readonly string[]): Edit[];
}

/**
 * Returns the servers as written, with or without ports. The servers of a list without ports get their common port.
 * @throws EditError unless the key is set exactly once, to servers in a known notation
 */
export function readServers(text: string, place: SettingLocation): string[] {
  return findServerSetting(text, place).servers;
}

/** @throws EditError like {@link readServers}, or if the edited text would not read as the same value with these servers */
export function setServers(text: string, place: SettingLocation, servers: readonly string[]): Edit[] {
  const setting = findServerSetting(text, place);
  if (setting.servers.join() === servers.join()) return [];
  const edits = setting.edit(servers);
  const edited = tryFindServerSetting(applyEdits(text, edits), place);
  if (edited?.servers.join() !== servers.join())
    throw editNotVerifiedError(`the reader of ${place.format}`, `another value of ${place.key}`);
  // The edit is located in the text as written, where an escape such as `&#47;` hides the start of the chroot.
  if (setting.value !== undefined && edited.value !== replaceServers(setting.value, servers, place.key))
    throw escapedValueError(place.key);
  return edits;
}

/** Returns all text outside these settings, for masking: any other setting of an unknown program could be a secret. */
export function findSpansOutsideSettings(text: string, places: readonly SettingLocation[]): TextSpan[] {
  const shown = places.flatMap((place) => findServerSetting(text, place).shown);
  return subtractRanges({ start: 0, end: text.length }, shown).map(({ start, end }) => ({
    offset: start,
    length: end - start,
  }));
}

/** The errors of a text that we have edited would blame the user's file. */
function tryFindServerSetting(text: string, place: SettingLocation): ServerSetting | undefined {
  try {
    return findServerSetting(text, place);
  } catch (error) {
    if (error instanceof EditError) return undefined;
    throw error;
  }
}

function findServerSetting(text: string, place: SettingLocation): ServerSetting {
  const setting = findOnlySetting(text, place);
  if (!setting) throw findTomlError(text, place) ?? settingNotFoundError(place);
  const found = setting.list
    ? toListSetting(text, { ...setting, list: setting.list }, place)
    : toStringSetting(text, setting, place);
  if (found) return found;
  const line = getLineNumber(text, setting.whole.start);
  const variable = /\$\{([\w.]+)[:=-]/.exec(text.slice(setting.start, setting.end))?.[1];
  if (variable) throw defaultValueError(place.key, line, variable);
  throw findTomlError(text, place) ?? notServersError(place.key, line);
}

function findOnlySetting(text: string, { format, key, document }: SettingLocation): Setting | undefined {
  const settings = findSetting(text, format, key).filter(
    (setting) => document === undefined || setting.document === document,
  );
  if (settings.length > 1) throw settingFoundTwiceError(text, key, settings);
  return settings[0];
}

function toStringSetting(text: string, setting: Setting, place: SettingLocation): ServerSetting | undefined {
  const { value, start, end, whole } = setting;
  const written = text.slice(start, end);
  const servers = value === undefined ? undefined : parseServerList(value);
  // XML's comments and CDATA, or the header of a YAML block scalar, would be overwritten together with the servers.
  if (value === undefined || !servers || /^[>|]|</.test(written)) return undefined;
  // In `KEY=zk://a:2181;b:2181/ledgers`, the program may read more servers than a shell would.
  if (setting.isShellWord && /^;[^\s=]*[:/]/.test(text.slice(end))) throw unquotedUrlError(place.key);
  const hidden = findPrivateParts(written).map((part) => ({
    start: start + part.start,
    end: start + part.end,
  }));
  return {
    servers,
    value,
    shown: subtractRanges(whole, hidden),
    edit(wanted) {
      const edited = replaceServers(value, wanted, place.key);
      const edits = editServerString(written, wanted, place.key).map(({ offset, length, content }) => ({
        offset: start + offset,
        length,
        content: escapeContent(content, written, place.format),
      }));
      if (setting.isShellWord && edits.some(({ content }) => /[;&]/.test(content)))
        throw unquotedUrlError(place.key);
      const quotes = setting.needsQuotes?.(edited) ? [start, end] : [];
      return [...edits, ...quotes.map((offset) => ({ offset, length: 0, content: '"' }))];
    },
  };
}

function replaceServers(value: string, servers: readonly string[], key: string): string {
  return applyEdits(value, editServerString(value, servers, key));
}

function escapeContent(content: string, written: string, format: Format): string {
  if (format === "xml") return content.replaceAll("&", "&amp;");
  // Keep the escapes if the file was written by `Properties.store`.
  return written.includes("\\:") ? content.replace(/[:=]/g, "\\$&") : content;
}

const DEFAULT_PORT = "2181";
const PORT_PATTERN = /:(\d+)$/;

/**
 * Patroni joins the items with commas (`patroni/dcs/zookeeper.py`), but Storm first appends `storm.zookeeper.port` to each
 * of them (`CuratorUtils.newCurator`). A list without ports therefore never gets any.
 */
function toListSetting(
  text: string,
  { list, whole, document }: Setting & { readonly list: YamlList },
  { key }: SettingLocation,
): ServerSetting | undefined {
  const items = list.items.map(({ value }) => value);
  if (items.length === 0 || !items.every(isServer)) return undefined;
  const comments = [...text.slice(whole.start, whole.end).matchAll(/#.*/g)].map(({ index, 0: comment }) => ({
    start: whole.start + index,
    end: whole.start + index + comment.length,
  }));
  const shown = subtractRanges(whole, comments);
  if (items.some((item) => PORT_PATTERN.test(item)))
    return { servers: items, shown, edit: (wanted) => editYamlList(text, list, wanted) };

  // Beside any other key, `port` may be the program's own port.
  const portKey = /(zookeeper|zk)\.[^.]+$/i.test(key) ? key.replace(/[^.]+$/, "port") : undefined;
  const portSetting = portKey ? findOnlySetting(text, { format: "yaml", key: portKey, document }) : undefined;
  if (portSetting && !/^\d{1,5}$/.test(portSetting.value ?? "")) throw portInvalidError(portKey ?? "");
  const port = portSetting?.value ?? DEFAULT_PORT;
  return {
    servers: items.map((host) => `${host}:${port}`),
    shown: portSetting ? [...shown, portSetting.whole] : shown,
    edit(wanted) {
      const hosts = wanted.map((server) => server.replace(PORT_PATTERN, ""));
      const edits = editYamlList(text, list, hosts);
      const wantedPort = PORT_PATTERN.exec(wanted[0] ?? "")?.[1] ?? port;
      if (wantedPort === port) return edits;
      if (!portSetting) throw portMissingError({ key, portKey }, wantedPort);
      return [...edits, replaceRange(portSetting, wantedPort)];
    },
  };
}

/** Returns the parts of `whole` that none of `parts` covers. */
function subtractRanges(whole: TextRange, parts: readonly TextRange[]): TextRange[] {
  const remaining: TextRange[] = [];
  let start = whole.start;
  for (const part of [...parts.toSorted((a, b) => a.start - b.start), { start: whole.end, end: whole.end }]) {
    if (part.start > start) remaining.push({ start, end: part.start });
    start = Math.max(start, part.end);
  }
  return remaining;
}

function settingNotFoundError({ format, key, document }: SettingLocation): EditError {
  return new EditError("setting-not-found", {
    message: `the file, read as ${format}, has no setting ${key}${document ? ` in document ${document}` : ""}.`,
    fix: `In the consumer's files, set key to the name of the setting that holds the ZooKeeper servers, or correct ${document ? "document" : "format (properties, xml, yaml or env)"}.`,
  });
}

function settingFoundTwiceError(text: string, key: string, settings: readonly Setting[]): EditError {
  const lines = settings.map(({ whole }) => getLineNumber(text, whole.start)).join(" and ");
  const documents = [...new Set(settings.map(({ document }) => document))];
  return new EditError("setting-found-twice", {
    message: `${key} is set more than once, on lines ${lines}.`,
    fix:
      documents.length > 1
        ? `These are in the YAML documents ${documents.join(" and ")}. In the consumer's files, set document to the one that the program uses.`
        : "Remove those that are not used.",
  });
}

function notServersError(key: string, line: number): EditError {
  return new EditError("setting-not-connect-string", {
    message:
      `the value of ${key} on line ${line} is not a connect string such as zk1:2181,zk2:2181/chroot, ` +
      "a URL with the scheme zookeeper or zk, or a YAML list of servers.",
    fix: "If it refers to a variable, declare the file and key that define the variable. Otherwise write the servers in one of these forms, or leave this client undeclared and let it be forwarded.",
  });
}

/** For a shell's `${NAME:-servers}` and Spring's `${NAME:servers}`. The file does not show whether the variable is set. */
function defaultValueError(key: string, line: number, variable: string): EditError {
  return new EditError("setting-has-default", {
    message: `the value of ${key} on line ${line} depends on whether the variable ${variable} is set.`,
    fix: `If another file sets ${variable} for this program, declare that file and key instead. Otherwise replace the whole \${…} with its default servers, which needs no restart.`,
  });
}

/** Recognizes `name = "…"` and `name = […]`. Without the spaces, a TOML string is also an assignment of the format `env`. */
function findTomlError(text: string, { format, key }: SettingLocation): EditError | undefined {
  const assignments = [...text.matchAll(/^[ \t]*([\w.-]+)([ \t]*=[ \t]*)(["'[])/gm)];
  const [, name, equals, opening] = assignments.find((match) => `.${key}`.endsWith(`.${match[1]}`)) ?? [];
  const isEnv = format === "env" && name === key && equals === "=" && opening !== "[";
  if (name === undefined || isEnv || format === "xml") return undefined;
  const forward =
    "take this client out of the consumers, so that it is forwarded, and edit the file yourself before you finalize.";
  return new EditError("setting-is-toml", {
    message: `${name} is written as in TOML, which cannot be edited.`,
    fix:
      opening === "["
        ? `For a list of servers, ${forward}`
        : `Write it as ${name}="…" without any spaces, which is still TOML, and declare it with format: env and key: ${name}. If several tables have that key, ${forward}`,
  });
}

function escapedValueError(key: string): EditError {
  return new EditError("setting-has-escapes", {
    message: `replacing the servers in ${key} would also change the rest of its value, such as the chroot.`,
    fix: "Write the value without escapes, for example / instead of &#47; or \\u002F.",
  });
}

function unquotedUrlError(key: string): EditError {
  return new EditError("setting-needs-quotes", {
    message: `the URL in ${key} needs a ; or an & for several servers, at which a shell would end the command.`,
    fix:
      "Put the value in quotes, unless it is part of a longer value in quotes. If no shell reads this file, set its format to properties in the consumer's files. " +
      "Otherwise leave this client undeclared and let it be forwarded.",
  });
}

function portInvalidError(portKey: string): EditError {
  return new EditError("setting-port-invalid", {
    message: `${portKey}, which holds the port of the ZooKeeper servers, is not a number.`,
    fix: "Write the port there.",
  });
}

function portMissingError({ key, portKey }: { key: string; portKey?: string }, port: string): EditError {
  return new EditError("setting-port-missing", {
    message: `the servers in ${key} have no ports, so the port ${port} cannot be written.`,
    fix: portKey
      ? `If the program has the setting ${portKey}, as Storm does, add it with the value ${DEFAULT_PORT}. Otherwise add :${DEFAULT_PORT} to each server.`
      : `Add :${DEFAULT_PORT} to each server, or let both ensembles use that port.`,
  });
}
