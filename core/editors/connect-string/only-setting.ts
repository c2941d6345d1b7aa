/** Finds a setting that may occur only once, because it would be unclear which of several the program uses. */
import { settingFoundTwiceError } from "./errors";
import { findSetting, type SettingLocation } from "./find-setting";
import type { Setting } from "./setting";

/**
 * @returns undefined if the key is not set
 * @throws EditError if the key is set more than once
 */
export function findOnlySetting(
  text: string,
  { format, key, document }: SettingLocation,
): Setting | undefined {
  const settings = findSetting(text, format, key).filter(
    (setting) => document === undefined || setting.document === document,
  );
  if (settings.length > 1) throw settingFoundTwiceError(text, key, settings);
  return settings[0];
}
