/**
 * Reads and changes the servers in a connect string such as `zk1:2181,zk2:2181/kafka`. The chroot and every other byte of
 * the file stay as they are.
 */
import { applyEdits, type Edit, type TextSpan } from "../edit";
import { EditError, editNotVerifiedError } from "../errors";
import { getLineNumber } from "../text";
import { findSetting, type Format, type Setting } from "./find-setting";

export interface SettingLocation {
  readonly format: Format;
  readonly key: string;
}

const SERVER_PATTERN = /^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d{1,5})?$/i;

/**
 * Returns the servers as written, with or without ports.
 * @throws EditError unless the key is set exactly once, to a connect string
 */
export function readServers(text: string, place: SettingLocation): string[] {
  return findConnectString(text, place).servers;
}

/** @throws EditError like {@link readServers}, or if the edited text would not read as these servers */
export function setServers(text: string, place: SettingLocation, servers: readonly string[]): Edit[] {
  const { start, end, chroot, servers: before } = findConnectString(text, place);
  if (before.join() === servers.join()) return [];
  const [list = ""] = text.slice(start, end).split("/");
  // Keep the escaped colons if the file was written by `Properties.store`.
  const content = list.includes("\\:") ? servers.join().replaceAll(":", "\\:") : servers.join();
  const edits = [{ offset: start, length: list.length, content }];
  const after = findConnectString(applyEdits(text, edits), place);
  if (after.servers.join() !== servers.join() || after.chroot !== chroot)
    throw editNotVerifiedError(`the reader of ${place.format}`, `another value of ${place.key}`);
  return edits;
}

/** Returns all text outside these settings, for masking: any other setting of an unknown program could be a secret. */
export function findSpansOutsideSettings(text: string, places: readonly SettingLocation[]): TextSpan[] {
  const shown = places.map((place) => findConnectString(text, place).whole).sort((a, b) => a.start - b.start);
  return [...shown, { start: text.length }].map(({ start }, index) => {
    const offset = shown[index - 1]?.end ?? 0;
    return { offset, length: start - offset };
  });
}

function findConnectString(
  text: string,
  { format, key }: SettingLocation,
): Setting & { servers: string[]; chroot: string } {
  const [setting, ...others] = findSetting(text, format, key);
  if (!setting)
    throw new EditError("setting-not-found", {
      message: `the file, read as ${format}, has no setting ${key}.`,
      fix: "In the consumer's arguments, set key to the name of the setting that holds the ZooKeeper connect string, or correct format (properties, xml, yaml or env).",
    });
  const lines = [setting, ...others].map(({ whole }) => getLineNumber(text, whole.start)).join(" and ");
  if (others.length > 0)
    throw new EditError("setting-found-twice", {
      message: `${key} is set more than once, on lines ${lines}.`,
      fix: "Remove those that are not used.",
    });
  const [list = "", chroot = ""] = (setting.value ?? "").split(/(\/.*)/s);
  const servers = list.split(",").map((server) => server.trim());
  const isPlain = !/[<>|&]/.test(text.slice(setting.start, setting.end).split("/")[0] ?? "");
  if (isPlain && !chroot.startsWith("//") && servers.every((server) => SERVER_PATTERN.test(server)))
    return { ...setting, servers, chroot };
  throw new EditError("setting-not-connect-string", {
    message: `the value of ${key} on line ${lines} is not a connect string such as zk1:2181,zk2:2181/chroot.`,
    fix: "In the consumer's arguments, set key to the setting that holds the servers themselves. Lists, URLs and variables cannot be edited.",
  });
}
