/** Builds the editable configuration files from a generic consumer's `files` argument. */
import {
  findSpansOutsideSettings,
  readServers,
  setServers,
  type PortOptions,
  type SettingLocation,
} from "../../editors/connect-string/connect-string";
import type { Format } from "../../editors/connect-string/find-setting";
import { EditError } from "../../editors/errors";
import { decodeText, editBytes } from "../../editors/text";
import { groupBy } from "../../engine/group-by";
import { readServerLists, type ConfigFile } from "../config-files";
import type { GenericArgs } from "./args";

type FormatsByName = readonly { readonly pattern: RegExp; readonly format: Format }[];

/** The files of Pulsar and BookKeeper are properties, but any other `.conf` may be read by a shell or by systemd. */
const FORMATS_UP_TO_0_9: FormatsByName = [
  { pattern: /\.properties$|\/(broker|proxy|websocket|bookkeeper|bk_server)\.conf$/, format: "properties" },
  { pattern: /\.xml$/, format: "xml" },
  { pattern: /\.ya?ml$/, format: "yaml" },
];

/** Matched against the path in lower case. */
const FORMATS_BY_NAME: FormatsByName = [
  { pattern: /\/flink-conf\.yaml$/, format: "flink" },
  ...FORMATS_UP_TO_0_9,
  { pattern: /\.jsonc?$/, format: "json" },
  { pattern: /\.(ini|toml)$/, format: "ini" },
  { pattern: /\.(sh|env|service)$/, format: "env" },
];

/** An entry of the argument `files`, which names one key. A file with several keys has several entries. */
type FileEntry = GenericArgs["files"][number];

type Reading = Pick<SettingLocation, "format" | "isFormatAssumed"> & PortOptions;

export function listDeclaredFiles({ files }: Pick<GenericArgs, "files">): ConfigFile[] {
  return groupBy(files, ({ path }) => path).map((entries) => toDeclaredFile(entries[0].path, entries));
}

function toDeclaredFile(path: string, entries: readonly FileEntry[]): ConfigFile {
  const declaredFormat = entries.find(({ format }) => format !== undefined)?.format;
  const format = declaredFormat ?? findFormat(FORMATS_BY_NAME, path.toLowerCase());
  const file = toConfigFile(path, entries, {
    format: format ?? "env",
    isFormatAssumed: format === undefined,
  });

  const earlierFormat = declaredFormat ?? findFormat(FORMATS_UP_TO_0_9, path) ?? "env";
  if (earlierFormat === format && format !== "env") return file;
  const earlierFile = toConfigFile(path, entries, {
    format: earlierFormat === "env" ? "anyAssignment" : earlierFormat,
  });
  return {
    ...file,
    // An edit is undone in the format in which it was made. That is the format in which the file's servers differ from those of its
    // saved original. The original is fetched only if the earlier and the present format find different servers in the file.
    async findEarlierReading(content, readOriginal) {
      const earlier = tryListServers(earlierFile, content);
      if (earlier instanceof EditError) return undefined;
      const present = tryListServers(file, content);
      if (present === earlier) return undefined;
      const original = await readOriginal();
      if (!original) return undefined;
      if (present instanceof EditError) return { ...earlierFile, readingError: present };
      const beforeEdit = tryListServers(earlierFile, original);
      return typeof beforeEdit === "string" && beforeEdit !== earlier ? earlierFile : undefined;
    },
  };
}

function findFormat(formats: FormatsByName, path: string): Format | undefined {
  return formats.find(({ pattern }) => pattern.test(path))?.format;
}

/** Returns the servers of all settings in a form that can be compared. */
function tryListServers(file: ConfigFile, content: Buffer): string | EditError {
  try {
    return JSON.stringify([...readServerLists(file, content)]);
  } catch (error) {
    if (error instanceof EditError) return error;
    throw error;
  }
}

function toConfigFile(path: string, entries: readonly FileEntry[], reading: Reading): ConfigFile {
  const locations = new Map<string, SettingLocation & PortOptions>();
  for (const { key, document } of entries) {
    const setting = document === undefined ? key : `${key} of document ${document}`;
    locations.set(setting, { ...reading, key, document });
  }
  const locate = (setting: string) => locations.get(setting) ?? { ...reading, key: setting };
  return {
    path,
    settings: [...locations.keys()],
    read: (content, setting) => readServers(decodeText(content).text, locate(setting)),
    write: (content, setting, servers) =>
      editBytes(content, (text) => setServers(text, locate(setting), servers)),
    withPortOptions: (options) => toConfigFile(path, entries, { ...reading, ...options }),
    // Anything else in an unknown program's file may be a secret, so a diff shows only the edited settings.
    findSecrets: (text) => findSpansOutsideSettings(text, [...locations.values()]),
    context: 0,
  };
}
