/** Builds the editable configuration files from a generic consumer's `files` argument. */
import {
  findSpansOutsideSettings,
  readServers,
  setServers,
  type SettingLocation,
} from "../../editors/connect-string/connect-string";
import type { Format } from "../../editors/connect-string/find-setting";
import { decodeText, editBytes } from "../../editors/text";
import { groupBy } from "../../engine/group-by";
import type { ConfigFile } from "../config-files";
import type { GenericArgs } from "./args";

/** The files of Pulsar and BookKeeper are properties, but any other `.conf` may be read by a shell or by systemd. */
const FORMAT_BY_NAME: readonly (readonly [RegExp, Format])[] = [
  [/\.properties$|\/(broker|proxy|websocket|bookkeeper|bk_server)\.conf$/, "properties"],
  [/\.xml$/, "xml"],
  [/\.ya?ml$/, "yaml"],
];

export function listDeclaredFiles({ files }: Pick<GenericArgs, "files">): ConfigFile[] {
  return groupBy(files, ({ path }) => path).map((own) => {
    const [{ path }] = own;
    const format =
      own.find((file) => file.format)?.format ??
      FORMAT_BY_NAME.find(([name]) => name.test(path))?.[1] ??
      "env";
    const places = new Map<string, SettingLocation>(
      own.map(({ key, document }) => [
        document === undefined ? key : `${key} of document ${document}`,
        { format, key, document },
      ]),
    );
    const getPlace = (setting: string) => places.get(setting) ?? { format, key: setting };
    return {
      path,
      settings: [...places.keys()],
      read: (content, setting) => readServers(decodeText(content).text, getPlace(setting)),
      write: (content, setting, servers) =>
        editBytes(content, (text) => setServers(text, getPlace(setting), servers)),
      findSecrets: (text) => findSpansOutsideSettings(text, [...places.values()]),
      context: 0,
    };
  });
}
