/**
 * Reads which releases of a managed ensemble a host has, and which members its server is configured with.
 *
 * Only the release that the server runs has a `zoo.cfg`, except during an upgrade. A release that was replaced stays on
 * the host with its file renamed, so that nobody starts it with an outdated list of members.
 */
import { valid } from "semver";
import type { Host } from "../../../host/contract";
import { defineScript } from "../../../host/script";
import { getMigrationDirectory } from "../../../journal/state-directory";
import { getEnsembleId, getVersion, type WrittenEnsemble } from "../../config/args";
import { UNIT_PATH } from "../../config/config-files";
import { parseMembers } from "../../config/members";

/** The suffix of zoo.cfg in a release that was replaced. `scripts/inspect-installation.sh` has it too. */
export const INACTIVE_SUFFIX = ".inactive";

/** One `server.N` line of zoo.cfg. */
export interface Voter {
  readonly id: number;
  readonly address: string;
}

export interface HostInstallation {
  /** The releases that have a zoo.cfg, the most recently configured first. */
  readonly versions: readonly string[];
  /** The releases that were replaced. */
  readonly inactiveVersions: readonly string[];
  /** The members in the zoo.cfg of the first of `versions`. */
  readonly voters: readonly Voter[];
  /** Whether this package has worked on the ensemble on this host. If not, somebody else installed the releases. */
  readonly isManaged: boolean;
  /** Whether the systemd unit starts one of the releases. */
  readonly hasUnit: boolean;
  readonly runsSystemd: boolean;
}

export const inspectInstallationScript = defineScript<{
  installDir: string;
  version: string;
  dataDir: string;
  unitPath: string;
  stateDir: string;
}>(__dirname, "scripts/inspect-installation.sh", { isShared: true }).returning((output): HostInstallation => {
  // A version becomes part of a path and of a command, and the servers' user may be able to name a directory.
  const readVersions = (key: string) => output.all(key).filter((version) => valid(version) === version);
  // Each member is a line of zoo.cfg, such as `server.1=zk1:2888:3888`, and is split at its first `=`.
  const entries = output.all("member").map((line) => line.split(/\s*=\s*(.*)/s, 2) as [string, string]);
  return {
    versions: readVersions("configured"),
    inactiveVersions: readVersions("inactive"),
    voters: parseMembers(new Map(entries.filter((entry) => entry.length === 2)))
      .map(({ id, hosts: [address = ""] }) => ({ id: Number(id), address }))
      .filter(({ address }) => /^[\w.:%-]+$/.test(address)),
    isManaged: output.has("managed"),
    hasUnit: output.has("unit"),
    runsSystemd: output.has("systemd"),
  };
});

export function inspectInstallation(
  host: Host,
  args: Pick<WrittenEnsemble, "installDir" | "version" | "distribution" | "dataDir" | "clientPort">,
): Promise<HostInstallation> {
  const { installDir, dataDir } = args;
  const stateDir = getMigrationDirectory(getEnsembleId(args));
  return host.query(inspectInstallationScript, {
    installDir,
    version: getVersion(args),
    dataDir,
    unitPath: UNIT_PATH,
    stateDir,
  });
}

/** Whether one of a configuration's `server.N` lines has the address. */
export function listsAddress(voters: readonly Voter[], address: string): boolean {
  return voters.some((voter) => voter.address === address);
}

/** Returns the id that most of the configurations give to the address, or undefined if none lists it. */
export function findServerId(
  configurations: readonly (readonly Voter[])[],
  address: string,
): number | undefined {
  const ids = configurations
    .flat()
    .filter((voter) => voter.address === address)
    .map(({ id }) => id);
  const count = (id: number) => ids.filter((other) => other === id).length;
  return ids.toSorted((a, b) => count(b) - count(a))[0];
}
