/**
 * Chooses the servers that each setting of a consumer's file gets in a rollback or an undo, which leads from the ensemble `from`
 * back to `to`.
 *
 * The first choice is what the user had written, which is in the *original*, the copy that was saved before our first edit. But
 * the original may be gone, or its host names may have been pointed at the other ensemble in DNS since. The setting then gets the
 * addresses of `to` instead.
 */
import { ignoreEditError } from "../../editors/errors";
import { requestEach } from "../../engine/concurrently";
import { lookUpServers } from "../../host/addresses";
import type { NamedSides } from "../../journal/named-sides";
import type { Ensemble, EnsemblePair } from "../../zookeeper/server/ensemble";
import type { ConfigFile, HostScope, ServerLists } from "../config-files";
import { createServerClassifier } from "../connections";

interface FileVersions {
  readonly file: ConfigFile;
  readonly currentServers: ServerLists;
  /** Undefined if no original was saved. */
  readonly original: Buffer | undefined;
}

interface RestoredServers {
  readonly desiredServers: ServerLists;
  /** Whether every setting gets back the servers that it has in the original. */
  readonly areAllOriginal: boolean;
}

/** A setting of the file, such as `zookeeper.connect`. */
interface Setting {
  readonly name: string;
  readonly currentServers: readonly string[];
  /** As the user wrote them. Empty if there is no original, or if the setting cannot be read from it. */
  readonly originalServers: readonly string[];
  /** Where a program that dialed `originalServers` would arrive today. */
  readonly originalAddressesNow: readonly string[];
}

export async function chooseRestoredServers(
  context: HostScope & EnsemblePair,
  versions: FileVersions,
): Promise<RestoredServers> {
  const settings = await readSettings(context, versions);
  const classifyServers = await createServerClassifier(context.host, context, [
    ...settings.flatMap(({ originalAddressesNow }) => originalAddressesNow),
    ...settings.flatMap(({ currentServers }) => currentServers),
  ]);
  const choices = settings.map((setting) => chooseForSetting(setting, classifyServers, context.to));
  return {
    desiredServers: new Map(choices.map(({ name, servers }) => [name, servers])),
    areAllOriginal: choices.every(({ isOriginal }) => isOriginal),
  };
}

async function readSettings({ host }: HostScope, versions: FileVersions): Promise<Setting[]> {
  const settings = [...versions.currentServers].map(([name, currentServers]) => ({
    name,
    currentServers,
    originalServers: readOriginalServers(versions, name),
  }));
  // The classifier would resolve the names too, but it prefers addresses that were recorded earlier, and so would miss a change
  // in DNS. `lookUpServers` always returns the current addresses.
  const lookups = await requestEach(settings, ({ originalServers }) => lookUpServers(host, originalServers));
  return lookups.map(([setting, originalAddressesNow]) => ({ ...setting, originalAddressesNow }));
}

function readOriginalServers({ file, original }: FileVersions, setting: string): readonly string[] {
  if (!original) return [];
  return ignoreEditError(() => file.read(original, setting)) ?? [];
}

/** @param classifyServers tells whether a list has a server of `from` (`isFrom`), and a server of `to` (`isTo`) */
function chooseForSetting(
  { name, currentServers, originalServers, originalAddressesNow }: Setting,
  classifyServers: (servers: readonly string[]) => NamedSides,
  to: Ensemble,
) {
  const original = classifyServers(originalAddressesNow);
  const isOriginalUsable = original.isTo && !original.isFrom;
  if (isOriginalUsable) return { name, servers: originalServers, isOriginal: true };
  if (classifyServers(currentServers).isFrom) return { name, servers: to.addresses, isOriginal: false };
  // The setting does not name the ensemble that is being left, so it needs no change.
  return { name, servers: currentServers, isOriginal: false };
}
