/** Determines which release of ZooKeeper a managed ensemble installs, from its arguments alone. */
import { basename } from "node:path";
import { isMap } from "../../arguments/schema-lookup";
import { mapValues } from "../../engine/json";

/** The arguments of a managed ensemble that say which release to install. */
export interface WrittenRelease {
  readonly version?: string;
  readonly distribution: { readonly url?: string; readonly path?: string };
}

/** Returns the release to install. `checkRelease` compares it with the archive's content. */
export function getVersion(release: WrittenRelease): string {
  const version = findVersion(release);
  if (version === undefined) throw new Error("the schema admits no ensemble without a version");
  return version;
}

/** Returns the `version` argument, or else the version in the name of the archive. */
export function findVersion({
  version,
  distribution: { url = "", path },
}: WrittenRelease): string | undefined {
  // Only a URL's path is searched, because its host and query may contain numbers too.
  const urlPath = url.replace(/^\w+:\/\/[^/]*|[?#].*/g, "");
  return version ?? findVersionInFileName(path ?? urlPath);
}

/**
 * Replaces a `version` that names only a series, such as the number 3.9, with that of the archive if this belongs to the series. It
 * does so for each ensemble in the arguments, which have not been validated yet.
 */
export function completeVersions(args: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> {
  const { version, distribution } = args;
  if (!isMap(distribution))
    return mapValues(args, (value) => (isMap(value) ? completeVersions(value) : value));
  const toText = (value: unknown) => (typeof value === "string" ? value : undefined);
  const archive = { url: toText(distribution["url"]), path: toText(distribution["path"]) };
  const archiveVersion = findVersion({ distribution: archive });
  const series = typeof version === "number" ? String(version) : toText(version);
  return series !== undefined && archiveVersion?.startsWith(`${series}.`)
    ? { ...args, version: archiveVersion }
    : args;
}

/** Finds the version in an archive's file name, such as `apache-zookeeper-3.9.5-bin.tar.gz`. */
export function findVersionInFileName(path: string): string | undefined {
  return /\d+\.\d+\.\d+/.exec(basename(path))?.[0];
}
