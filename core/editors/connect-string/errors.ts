/** The errors for a setting whose ZooKeeper servers cannot be read or replaced. Each says how to rewrite or declare the setting. */
import { EditError } from "../errors";
import { getLineNumber } from "../text";
import { FORMATS, type Reader, type Setting, type SettingLocation } from "./find-setting";
import { DEFAULT_PORT } from "./server-string";

const FORMAT_NAMES = FORMATS.join(", ");

export function settingNotFoundError(text: string, place: SettingLocation): EditError {
  const { format, key, document } = place;
  const inDocument = document ? ` in document ${document}` : "";
  const otherArgument = document ? "document" : `format (${FORMAT_NAMES})`;
  const cause = explainHiddenKey(text, place) ?? explainCommentedKey(text, key);
  return new EditError("setting-not-found", {
    message: `the file, read as ${format}, has no setting ${key}${inDocument}.${cause ? ` ${cause}` : ""}`,
    fix: `In the consumer's files, set key to the name of the setting that holds the ZooKeeper servers, or correct ${otherArgument}.`,
  });
}

/** Says why a key that the user can see in an editor is not there for the program. */
export function explainHiddenKey(text: string, { format, key }: SettingLocation): string | undefined {
  if (text.includes("\0")) return "It has NUL bytes, as in UTF-16: save it as UTF-8.";
  if ((format === "properties" || format === "flink") && text.startsWith(`\ufeff${key}`))
    return "Its byte order mark counts as a part of the first key: save it without one.";
  if (format === "env" && text.includes("\r") && !text.includes("\n"))
    return "Its lines end with carriage returns alone: save it with line feeds.";
  const match = text.includes(key) ? undefined : findMention(text, key);
  return (
    match && `Line ${getLineNumber(text, match.index)} has ${match[0]}, but upper and lower case differ.`
  );
}

function explainCommentedKey(text: string, key: string): string | undefined {
  const offset = findMention(text, key)?.index;
  if (offset === undefined) return undefined;
  const isComment = /^\s*(?:[#;!]|\/\/|<!--)/.test(text.slice(text.lastIndexOf("\n", offset) + 1, offset));
  return isComment ? `Line ${getLineNumber(text, offset)} has it, but is a comment.` : undefined;
}

function findMention(text: string, key: string): RegExpExecArray | undefined {
  return new RegExp(`(?<![\\w.-])${RegExp.escape(key)}(?![\\w.-])`, "i").exec(text) ?? undefined;
}

export function otherFormatError(
  { format, key, isFormatAssumed }: SettingLocation,
  formats: readonly Reader[],
): EditError {
  const reading = isFormatAssumed
    ? `the file's name does not show its format. Read as ${format}`
    : `read as ${format}`;
  return new EditError("setting-in-other-format", {
    message: `${reading}, the file has no complete list of servers in ${key}, but it has one as ${formats.join(" or ")}.`,
    fix: `In the consumer's files, set ${formats.map((other) => `format: ${other}`).join(" or ")}, if its program reads it that way. For a shell, put the value in quotes, with no blanks around the =.`,
  });
}

export function formatUnclearError(key: string, line: number): EditError {
  return new EditError("file-format-unclear", {
    message: `the file's name does not show its format, and it depends on the format whether line ${line} sets ${key}.`,
    fix: `In the consumer's files, set format to the way in which its program reads it: ${FORMAT_NAMES}.`,
  });
}

const MAX_LISTED_LINES = 5;

export function settingFoundTwiceError(
  text: string,
  place: SettingLocation,
  settings: readonly Setting[],
): EditError {
  const listed = settings.slice(0, MAX_LISTED_LINES);
  const lines = listed.map(({ whole }) => getLineNumber(text, whole.start)).join(" and ");
  return new EditError("setting-found-twice", {
    message: `${place.key} is set more than once, on lines ${lines}${listed.length < settings.length ? " and further ones" : ""}.`,
    fix: adviseOnRepeatedKey(place, [...new Set(listed.map(({ document }) => document))]),
  });
}

function adviseOnRepeatedKey(
  { format, key, isFormatAssumed }: SettingLocation,
  documents: readonly (number | undefined)[],
): string {
  if (documents.length > 1)
    return `These are in the documents ${documents.join(" and ")}. In the consumer's files, set document to the one that the program uses.`;
  const removal = "Remove those that are not used.";
  if (format === "ini") return `${removal} If they are in different sections, set key to SECTION.${key}.`;
  return isFormatAssumed
    ? `${removal} If the file is properties or ini, set its format in the consumer's files.`
    : removal;
}

export function notServersError(key: string, line: number): EditError {
  return new EditError("setting-not-connect-string", {
    message:
      `the value of ${key} on line ${line} is not a connect string such as zk1:2181,zk2:2181/chroot, ` +
      "a URL with the scheme zookeeper or zk, or a YAML or JSON list of servers.",
    fix: "If it refers to a variable, declare the file and key that define the variable. Otherwise write the servers in one of these forms, or leave this client undeclared and let it be forwarded.",
  });
}

/** For a shell's `${NAME:-servers}` and Spring's `${NAME:servers}`. The file does not show whether the variable is set. */
export function defaultValueError(key: string, line: number, variable: string): EditError {
  return new EditError("setting-has-default", {
    message: `the value of ${key} on line ${line} depends on whether the variable ${variable} is set.`,
    fix: `If another file sets ${variable} for this program, declare that file and key instead. Otherwise replace the whole \${…} with its default servers, which needs no restart.`,
  });
}

/** Matches `name = […`, and captures the name. */
const TOML_LIST_PATTERN = /^[ \t]*([\w.-]+)[ \t]*=[ \t]*\[\s*["']/gm;

/** TOML's strings are read as INI, but its lists are not. */
export function findTomlListError(text: string, { key }: SettingLocation): EditError | undefined {
  // The key may begin with the name of a TOML table, which the assignment does not repeat.
  const name = text.matchAll(TOML_LIST_PATTERN).find((match) => `.${key}`.endsWith(`.${match[1]}`))?.[1];
  if (name === undefined) return undefined;
  return new EditError("setting-is-toml", {
    message: `${name} is written as a list of TOML, which cannot be edited.`,
    fix: "Take this client out of the consumers, so that it is forwarded, and edit the file yourself before you finalize.",
  });
}

export function escapedValueError(key: string): EditError {
  return new EditError("setting-has-escapes", {
    message: `replacing the servers in ${key} would also change the rest of its value, such as the chroot.`,
    fix: "Write the value without escapes, for example / instead of &#47; or \\u002F.",
  });
}

export function unquotedUrlError(key: string): EditError {
  return new EditError("setting-needs-quotes", {
    message: `the URL in ${key} needs a ; or an & for several servers, at which a shell would end the command.`,
    fix:
      "Put the value in quotes, unless it is part of a longer value in quotes. If no shell reads this file, set its format to properties in the consumer's files. " +
      "Otherwise leave this client undeclared and let it be forwarded.",
  });
}

export function portInvalidError(portKey: string): EditError {
  return new EditError("setting-port-invalid", {
    message: `${portKey}, which holds the port of the ZooKeeper servers, is not a number.`,
    fix: "Write the port there.",
  });
}

export function portMissingError(
  { key, portKey }: { key: string; portKey?: string },
  port: string,
): EditError {
  return new EditError("setting-port-missing", {
    message: `the servers in ${key} have no ports, so the port ${port} cannot be written.`,
    fix: portKey
      ? `If the program has the setting ${portKey}, as Storm does, add it with the value ${DEFAULT_PORT}. Otherwise add :${DEFAULT_PORT} to each server.`
      : `Add :${DEFAULT_PORT} to each server, or let both ensembles use that port.`,
  });
}
