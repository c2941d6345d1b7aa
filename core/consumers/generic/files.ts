/** Builds the editable configuration files from a generic consumer's `files` argument. */
import { extname } from "node:path";
import {
  findSpansOutsideSettings,
  readServers,
  setServers,
  type SettingLocation,
} from "../../editors/connect-string/connect-string";
import type { Format } from "../../editors/connect-string/find-setting";
import { decodeText, editBytes } from "../../editors/text";
import type { ConfigFile } from "../config-files";
import type { GenericArgs } from "./args";

const FORMAT_BY_EXTENSION: Readonly<Record<string, Format>> = {
  ".properties": "properties",
  ".xml": "xml",
  ".yaml": "yaml",
  ".yml": "yaml",
};

export function listDeclaredFiles({ files }: Pick<GenericArgs, "files">): ConfigFile[] {
  return [...new Set(files.map(({ path }) => path))].map((path) => {
    const own = files.filter((file) => file.path === path);
    const format = own.find((file) => file.format)?.format ?? FORMAT_BY_EXTENSION[extname(path)] ?? "env";
    const settings = [...new Set(own.map(({ key }) => key))];
    const toSettingLocation = (key: string): SettingLocation => ({ format, key });
    return {
      path,
      settings,
      read: (content, key) => readServers(decodeText(content).text, toSettingLocation(key)),
      write: (content, key, servers) =>
        editBytes(content, (text) => setServers(text, toSettingLocation(key), servers)),
      findSecrets: (text) => findSpansOutsideSettings(text, settings.map(toSettingLocation)),
      context: 0,
    };
  });
}
