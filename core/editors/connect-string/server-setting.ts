/**
 * Finds the setting that lists the ZooKeeper servers in a file. The servers are written either as one string
 * (`string-setting.ts`) or as a YAML list (`list-setting.ts`), and the result hides that difference from
 * `connect-string.ts`. If the setting cannot be used, this file chooses the most helpful error.
 */
import type { EditError } from "../errors";
import { getLineNumber } from "../text";
import { defaultValueError, findTomlError, notServersError, settingNotFoundError } from "./errors";
import type { SettingLocation } from "./find-setting";
import { interpretListSetting } from "./list-setting";
import { findOnlySetting } from "./only-setting";
import type { ServerSetting, Setting } from "./setting";
import { interpretStringSetting } from "./string-setting";

/** @throws EditError unless the key is set exactly once, to servers in a known notation */
export function findServerSetting(text: string, place: SettingLocation): ServerSetting {
  const setting = findOnlySetting(text, place);
  if (!setting) throw explainMissingSetting(text, place);
  const interpreted = setting.list
    ? interpretListSetting(text, setting, place)
    : interpretStringSetting(text, setting, place);
  if (!interpreted) throw explainUnknownNotation(text, setting, place);
  return interpreted;
}

/**
 * TOML is not supported, but looks so much like the supported formats that users declare such files. A TOML setting is
 * then either not found or not understood, so both explanations check for it.
 */
function explainMissingSetting(text: string, place: SettingLocation): EditError {
  return findTomlError(text, place) ?? settingNotFoundError(place);
}

/** Matches the start of `${NAME:-default}`, `${NAME:default}` and the like, and captures the name. */
const VARIABLE_WITH_DEFAULT_PATTERN = /\$\{([\w.]+)[:=-]/;

function explainUnknownNotation(text: string, setting: Setting, place: SettingLocation): EditError {
  const line = getLineNumber(text, setting.whole.start);
  const writtenValue = text.slice(setting.start, setting.end);
  const variable = VARIABLE_WITH_DEFAULT_PATTERN.exec(writtenValue)?.[1];
  if (variable) return defaultValueError(place.key, line, variable);
  return findTomlError(text, place) ?? notServersError(place.key, line);
}
