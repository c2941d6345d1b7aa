/** Finds what set-up made for the lab. Only scripts/setup/ knows where it is, so we ask it. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { MigrationError } from "../../core/engine/errors";
import type { ClickHouseVersion } from "./clickhouse-config";
import { checkout } from "./layout";
import { capture, must } from "./shell";

export interface Assets {
  /** Folders such as `base`: Debian's packages, unpacked. */
  readonly labPackages: string;
  /** The folder of each version. It is there only after {@link makeClickHouse}. */
  readonly clickhouse: Readonly<Record<ClickHouseVersion, string>>;
  /** What the old ensemble runs: `release` is a folder. */
  readonly source: Release;
  /** What will be installed on the new hosts: `release` is a tarball. */
  readonly target: Release;
  /** Folder of the `pulumi` executable. Absent if only the lab's part of set-up has run. */
  readonly pulumiBin?: string;
}

/** A ZooKeeper of one version, for one side. */
export interface Release {
  readonly version: string;
  readonly release: string;
  /** Its path on the hosts. */
  readonly home: string;
  /** The archive of its classes. It is only valid for that path. */
  readonly classes: string;
}

/** A missing version means the lab's default. */
export interface Versions {
  readonly sourceVersion?: string;
  readonly targetVersion?: string;
}

/** @throws MigrationError when set-up has not been run */
export function findAssets(versions: Versions = {}): Assets {
  const found = pathsFor(versions);
  const missing = [found.labPackages, found.source.release, found.target.release].find(
    (path) => !existsSync(path),
  );
  if (missing !== undefined)
    throw new MigrationError(
      "lab-servers-missing",
      `The lab's servers are not there: ${missing}. Run: npm run setup`,
    );
  return { ...found, pulumiBin: found.pulumiBin || undefined };
}

/**
 * Like {@link findAssets}, but first builds missing ZooKeeper releases from their published jars.
 * @param say gets a line if that is necessary, because it takes a minute
 */
export async function makeAssets(versions: Versions, say: (line: string) => void): Promise<Assets> {
  const { source, target } = pathsFor(versions);
  const missing = [source, target].filter(({ release }) => !existsSync(release));
  if (missing.length > 0) {
    say(`ZooKeeper ${missing.map(({ version }) => version).join(" and ")} is assembled first`);
    const script = join(checkout(), "scripts/setup/zookeeper.mjs");
    await must([process.execPath, script, source.version, target.version]);
  }
  return findAssets(versions);
}

/**
 * Makes those of the versions that are not there yet.
 * @param say gets a line for each, because it takes half a minute
 * @throws MigrationError with the words of set-up, if that fails
 */
export async function makeClickHouse(
  assets: Assets,
  versions: readonly ClickHouseVersion[],
  say: (line: string) => void,
): Promise<void> {
  for (const version of versions) {
    if (existsSync(assets.clickhouse[version])) continue;
    say(`ClickHouse ${version} is fetched first`);
    const { code, stderr } = await capture([
      process.execPath,
      join(checkout(), "scripts/setup/clickhouse.mjs"),
      version,
    ]);
    if (code !== 0) throw new MigrationError("lab-clickhouse-missing", stderr.trim());
  }
}

/** SHA-512 of a target's tarball, in hexadecimal. */
export function sha512Of(target: Release): string {
  return readFileSync(`${target.release}.sha512`, "utf8").split(" ")[0] ?? "";
}

function pathsFor({ sourceVersion, targetVersion }: Versions): Assets {
  const script = join(checkout(), "scripts/setup/paths.mjs");
  const args = [script, sourceVersion ?? "", targetVersion ?? ""];
  // With extra certificates to read, Node takes five times as long to start.
  const env = { ...process.env, NODE_EXTRA_CA_CERTS: "" };
  return JSON.parse(execFileSync(process.execPath, args, { encoding: "utf8", env })) as Assets;
}
