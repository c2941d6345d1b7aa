/** Builds the editable configuration files from a generic consumer's `files` argument. */
import { extname } from "node:path";
import { allBut, readServers, setServers, type Place } from "../../editors/connect-string/connect-string";
import type { Format } from "../../editors/connect-string/find-setting";
import { decodeText, editBytes } from "../../editors/text";
import type { ConfigFile } from "../config-files";
import type { GenericArgs } from "./args";

const BY_EXTENSION: Readonly<Record<string, Format>> = {
  ".properties": "properties",
  ".xml": "xml",
  ".yaml": "yaml",
  ".yml": "yaml",
};

export function filesNamedIn({ files }: Pick<GenericArgs, "files">): ConfigFile[] {
  return [...new Set(files.map(({ path }) => path))].map((path) => {
    const own = files.filter((file) => file.path === path);
    const format = own.find((file) => file.format)?.format ?? BY_EXTENSION[extname(path)] ?? "env";
    const settings = [...new Set(own.map(({ key }) => key))];
    const placeOf = (key: string): Place => ({ format, key });
    return {
      path,
      settings,
      read: (content, key) => readServers(decodeText(content).text, placeOf(key)),
      write: (content, key, servers) => editBytes(content, (text) => setServers(text, placeOf(key), servers)),
      findSecrets: (text) => allBut(text, settings.map(placeOf)),
      context: 0,
    };
  });
}
