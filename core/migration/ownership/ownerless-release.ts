/**
 * Finds an installed ZooKeeper release that a new installation would reconfigure, and whose owner no host can tell. The
 * Pulumi resource that owns an ensemble is recorded in the ensemble's journal, of which each host has a copy. If those
 * copies have been deleted, the release may still belong to another stack, so it must not be taken over unasked.
 */
import type { Owner } from "../../engine/journal";
import type { Host } from "../../host/contract";
import {
  getEnsembleId,
  getReleaseDirectory,
  getVersion,
  type WrittenEnsemble,
} from "../../zookeeper/config/args";
import { readReleases, type InstalledRelease } from "./installed-releases";
import { listAddressesWithOwner, type JournalCopy } from "./owner-entries";

/**
 * @param allCopies the journal copies from all hosts
 * @param claimant.args the ensemble that is to be installed
 * @param claimant.isClaimant recognizes the resource that asks. An owner entry of 0.5.0 or earlier names no directory, and so tells
 *   only that resource itself whose release this is
 */
export async function findOwnerlessRelease(
  host: Host,
  allCopies: readonly JournalCopy[],
  { args, isClaimant }: { readonly args: WrittenEnsemble; readonly isClaimant: (owner: Owner) => boolean },
): Promise<InstalledRelease | undefined> {
  // The installation would change whatever is in its directory, so an owner of any ensemble in that directory counts.
  // The hosts are listed by address, because that is how a zoo.cfg names the members.
  const addressesWithOwner = listAddressesWithOwner(allCopies, (owner) =>
    owner.installDir === undefined ? isClaimant(owner) : owner.installDir === args.installDir,
  );
  const doesHostRecordOwner = addressesWithOwner.includes(host.address);
  if (doesHostRecordOwner) return undefined;

  const release = await findAffectedRelease(host, args);
  if (!release) return undefined;
  // This host may merely have lost its journal. The owner is still known if another member in its zoo.cfg records one.
  const doesPeerRecordOwner = release.members.some((address) => addressesWithOwner.includes(address));
  return doesPeerRecordOwner ? undefined : release;
}

/** Finds a release of the same ensemble, or else a release of another ensemble that is in the directory which `args` needs. */
async function findAffectedRelease(host: Host, args: WrittenEnsemble): Promise<InstalledRelease | undefined> {
  const neededDirectory = getReleaseDirectory({ ...args, version: getVersion(args) });
  const releases = await readReleases(host, args.installDir);
  const ofSameEnsemble = releases.find(({ id }) => id === getEnsembleId(args));
  return ofSameEnsemble ?? releases.find(({ home: directory }) => directory === neededDirectory);
}
