/**
 * Reads and changes the ZooKeeper servers in a setting, which is either a string (see `server-string.ts`) or a YAML list.
 * Every other byte of the file stays as it is.
 */
import { applyEdits, type Edit, type TextSpan } from "../edit";
import { EditError, editNotVerifiedError } from "../errors";
import { escapedValueError } from "./errors";
import type { SettingLocation } from "./find-setting";
import { findServerSetting } from "./server-setting";
import { subtractRanges, type ServerSetting } from "./setting";
import { replaceServers } from "./string-setting";

export type { SettingLocation } from "./find-setting";

/**
 * Returns the servers as written, with or without ports. The servers of a list without ports get their common port.
 * @throws EditError unless the key is set exactly once, to servers in a known notation
 */
export function readServers(text: string, place: SettingLocation): string[] {
  return findServerSetting(text, place).servers;
}

/**
 * Returns the edits that make the setting name these servers, after reading the edited text back.
 * @throws EditError like {@link readServers}, or if the edited text would not read as the same value with these servers
 */
export function setServers(text: string, place: SettingLocation, servers: readonly string[]): Edit[] {
  const setting = findServerSetting(text, place);
  if (setting.servers.join() === servers.join()) return [];
  const edits = setting.edit(servers);
  const edited = tryFindServerSetting(applyEdits(text, edits), place);
  if (edited?.servers.join() !== servers.join())
    throw editNotVerifiedError(`the reader of ${place.format}`, `another value of ${place.key}`);
  // The edit was made on the text as written, in which an escape such as `&#47;` for `/` can hide the start of the
  // chroot. The chroot would then be overwritten with the servers. So the result must equal the same edit of the
  // decoded value.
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

/** For the edited text. An error in it is ours, and must not be reported as a fault of the user's file. */
function tryFindServerSetting(text: string, place: SettingLocation): ServerSetting | undefined {
  try {
    return findServerSetting(text, place);
  } catch (error) {
    if (error instanceof EditError) return undefined;
    throw error;
  }
}
