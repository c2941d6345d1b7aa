/**
 * Reads and replaces the ZooKeeper servers in a setting whose value is a YAML list. Programs read such a list in two ways:
 *
 * - Patroni expects `host:port` items (`patroni/dcs/zookeeper.py`).
 * - Storm expects bare hosts, and appends the setting `storm.zookeeper.port` to each (`CuratorUtils.newCurator`).
 *
 * So a list without ports must stay without them, and a new port goes into that separate setting.
 */
import { replaceRange, type Edit } from "../edit";
import type { TextRange } from "../xml/tree";
import { portInvalidError, portMissingError } from "./errors";
import type { SettingLocation } from "./find-setting";
import { findOnlySetting } from "./only-setting";
import { DEFAULT_PORT, isServer } from "./server-string";
import { subtractRanges, type ServerSetting, type Setting } from "./setting";
import { editYamlList, type YamlList } from "./yaml-list";

const PORT_PATTERN = /:(\d+)$/;

/** @returns undefined if the value is not a list of servers */
export function interpretListSetting(
  text: string,
  { list, whole, document }: Setting,
  { key }: SettingLocation,
): ServerSetting | undefined {
  if (!list) return undefined;
  const items = list.items.map(({ value }) => value);
  if (items.length === 0 || !items.every(isServer)) return undefined;
  // A diff may show the whole setting with its name, but not its comments, which may hold a secret.
  const shown = subtractRanges(whole, findComments(text, whole));

  const hasPorts = items.some((item) => PORT_PATTERN.test(item));
  if (hasPorts) return { servers: items, shown, edit: (newServers) => editYamlList(text, list, newServers) };
  return interpretBareHosts(text, { list, shown }, { key, document });
}

function findComments(text: string, { start, end }: TextRange): TextRange[] {
  return Array.from(text.slice(start, end).matchAll(/#.*/g), (comment) => ({
    start: start + comment.index,
    end: start + comment.index + comment[0].length,
  }));
}

/** Interprets a list of bare hosts. Their common port is in a neighbouring setting, or else is the default. */
function interpretBareHosts(
  text: string,
  { list, shown }: { readonly list: YamlList; readonly shown: readonly TextRange[] },
  { key, document }: Pick<SettingLocation, "key" | "document">,
): ServerSetting {
  const portKey = derivePortKey(key);
  const portSetting = portKey ? findPortSetting(text, { format: "yaml", key: portKey, document }) : undefined;
  const port = portSetting?.value ?? DEFAULT_PORT;
  const edit = (newServers: readonly string[]): Edit[] => {
    const hosts = newServers.map((server) => server.replace(PORT_PATTERN, ""));
    const edits = editYamlList(text, list, hosts);
    // The file can hold only one port, so all new servers are assumed to have the port of the first.
    const newPort = PORT_PATTERN.exec(newServers[0] ?? "")?.[1] ?? port;
    if (newPort === port) return edits;
    if (!portSetting) throw portMissingError({ key, portKey }, newPort);
    return [...edits, replaceRange(portSetting, newPort)];
  };
  return {
    servers: list.items.map(({ value: host }) => `${host}:${port}`),
    shown: portSetting ? [...shown, portSetting.whole] : shown,
    edit,
  };
}

/** Returns `storm.zookeeper.port` for `storm.zookeeper.servers`. Beside any other key, `port` may be the program's own port. */
function derivePortKey(key: string): string | undefined {
  const isZooKeeperKey = /(zookeeper|zk)\.[^.]+$/i.test(key);
  return isZooKeeperKey ? key.replace(/[^.]+$/, "port") : undefined;
}

function findPortSetting(text: string, place: SettingLocation): Setting | undefined {
  const setting = findOnlySetting(text, place);
  if (setting && !/^\d{1,5}$/.test(setting.value ?? "")) throw portInvalidError(place.key);
  return setting;
}
