/**
 * Finds the ensembles that other stacks have installed on a host, so that no stack reconfigures another's servers.
 * `installation-conflicts.ts` decides which of them are in the way. The search has two rounds:
 * 1. The *owner entries* of every ensemble's journal are read on all hosts. An owner is a Pulumi resource. It is
 *    identified by the *instance token* in its state (`session/owner.ts`), and its URN is recorded mainly for messages.
 * 2. The installed releases are read (`installed-releases.ts`). A release's zoo.cfg shows whether the ensemble is still
 *    installed, and which directories and ports it needs even while it is stopped.
 */
import { isDeepStrictEqual } from "node:util";
import { askEach, listEvidence, type Answer, type Answers, type FailedRequest } from "../../engine/ask";
import { findOwningResource, getStackName, type Entry, type Owner } from "../../engine/journal";
import type { Host } from "../../host/contract";
import { defineScript, splitFirstWord } from "../../host/script";
import { parseJournals } from "../../journal/remote-journal";
import { getMigrationDirectory, STATE_DIRECTORY } from "../../journal/state-directory";
import {
  getEnsembleId,
  getReleaseDirectory,
  getVersion,
  type WrittenEnsemble,
} from "../../zookeeper/config/args";
import { readReleases, type InstalledRelease } from "./installed-releases";

export interface OtherInstallation extends Omit<InstalledRelease, "home" | "members"> {
  /** The owner as `takeOverFrom` names it: `project/stack@TOKEN`, or {@link UNKNOWN_OWNER}. */
  readonly owner: string;
}

/** The `takeOverFrom` for an installation whose owner none of its hosts can tell. */
export const UNKNOWN_OWNER = "owner@unknown";

/** Enough of an instance token to tell the owners of one ensemble apart. */
const SHOWN_TOKEN_LENGTH = 8;

/** The resource that wants to install or change an ensemble on the hosts. */
interface Claimant {
  readonly args: WrittenEnsemble;
  /** A resource that is not created yet has no `instance` token. */
  readonly caller: { readonly urns?: readonly string[]; readonly instance?: string };
  /** Whether the resource exists and has a token, but Pulumi has not passed it on, as in the provider's `check`. */
  readonly lacksToken?: boolean;
}

/** The owner entries of one ensemble's journal, as one host has them. */
interface JournalCopy {
  readonly host: Host;
  readonly id: string;
  readonly entries: readonly Entry[];
}

/**
 * Lists the installations on the hosts that have an owner. With a claimant, it leaves out the claimant's own, and adds
 * those without a known owner that the claimant would reconfigure.
 * @returns the installations, and by name the hosts that could not be read, and so may have more
 */
export async function findOtherInstallations(
  hosts: readonly Host[],
  claimant?: Claimant,
): Promise<{ others: OtherInstallation[]; failures: Map<string, FailedRequest> }> {
  const journalAnswers = await askEach(hosts, readJournalCopies);
  const copies = listEvidence(journalAnswers).flat();

  const reachedHosts = journalAnswers.filter(([, answer]) => wasHostReached(answer)).map(([host]) => host);
  const installationAnswers = await askEach(reachedHosts, async (host) => {
    const owned = await findOwnedByOthers(host, copies, claimant);
    const ownerless = claimant ? await findOwnerless(host, copies, claimant.args) : [];
    return [...owned, ...ownerless];
  });

  // If both requests have failed on a host, the journal's failure overwrites the other.
  const failures = new Map([...listFailures(installationAnswers), ...listFailures(journalAnswers)]);
  return { others: listEvidence(installationAnswers).flat(), failures };
}

/** Returns one pair of an ensemble's id and a line of its journal for each owner entry on the host. */
export const readOwnersScript = defineScript<{ stateDir: string }>(__dirname, "scripts/read-owners.sh", {
  isShared: true,
}).returning((output) => output.all("entry").map(splitFirstWord));

async function readJournalCopies(host: Host): Promise<JournalCopy[]> {
  const lines = await host.query(readOwnersScript, { stateDir: STATE_DIRECTORY });
  const ensembleIds = new Set(lines.map(([id]) => id));
  return [...ensembleIds].map((id) => {
    const texts = lines.filter(([ensembleId]) => ensembleId === id).map(([, text]) => text);
    return { host, id, entries: parseJournals(texts, getMigrationDirectory(id)) };
  });
}

/** The cause `failed` means that the host is up, and only the command has failed there. */
function wasHostReached(answer: Answer<unknown>): boolean {
  return answer.state === "known" || answer.cause === "failed";
}

function listFailures(answers: Answers<Host, unknown>): [hostName: string, FailedRequest][] {
  const failures: [string, FailedRequest][] = [];
  for (const [{ name }, answer] of answers) {
    if (answer.state === "unknown") failures.push([name, answer]);
  }
  return failures;
}

async function findOwnedByOthers(
  host: Host,
  copies: readonly JournalCopy[],
  claimant: Claimant | undefined,
): Promise<OtherInstallation[]> {
  const others: OtherInstallation[] = [];
  for (const copy of copies.filter((candidate) => candidate.host === host)) {
    const owner = findLatestOwner(copy, copies);
    if (!owner?.installDir) continue;
    if (claimant && isClaimant(owner, claimant)) continue;
    const releases = await readReleases(host, owner.installDir);
    const release = releases.find(({ id }) => id === copy.id);
    if (release) others.push({ ...release, owner: formatOwner(owner) });
  }
  return others;
}

/**
 * Returns the current owner of the ensemble in `copy`. This host may have missed a takeover, so the copies on other
 * hosts are read too. But unrelated ensembles with the same port and directory have the same id, so a copy counts only
 * if it also has this host's last entry.
 */
function findLatestOwner(copy: JournalCopy, copies: readonly JournalCopy[]): Owner | undefined {
  const lastEntry = findOwningResource(copy.entries, "ensemble");
  const isSameEnsemble = ({ id, entries }: JournalCopy) =>
    id === copy.id && entries.some((entry) => isDeepStrictEqual(entry, lastEntry));
  const allEntries = copies.filter(isSameEnsemble).flatMap(({ entries }) => entries);
  return findOwningResource(allEntries, "ensemble");
}

function isClaimant(owner: Owner, { caller: { urns = [], instance }, lacksToken }: Claimant): boolean {
  if (instance !== undefined && owner.instance === instance) return true;
  const hasSameUrn = urns.some((urn) => owner.by.includes(urn));
  // A first installation that was killed has never saved its token in Pulumi's state. The same command must be able to
  // resume it.
  if (owner.isInstalling) return hasSameUrn;
  // Without its token, an existing resource has nothing else to compare.
  if (lacksToken) return hasSameUrn;
  return false;
}

/** Returns `project/stack@TOKEN`. */
function formatOwner({ by: [urn = ""], instance = "" }: Owner): string {
  return `${getStackName(urn)}@${instance.slice(0, SHOWN_TOKEN_LENGTH)}`;
}

/** Finds a release on the host that installing `args` would reconfigure, and whose owner is recorded nowhere. */
async function findOwnerless(
  host: Host,
  copies: readonly JournalCopy[],
  args: WrittenEnsemble,
): Promise<OtherInstallation[]> {
  const addressesWithOwner = copies
    .filter(({ entries }) => findOwningResource(entries, "ensemble")?.installDir === args.installDir)
    .map((copy) => copy.host.address);
  if (addressesWithOwner.includes(host.address)) return [];

  const release = await findAffectedRelease(host, args);
  if (!release) return [];
  // This host may merely have lost its journal. The owner is still known if another member in its zoo.cfg records one.
  const doesPeerRecordOwner = release.members.some((address) => addressesWithOwner.includes(address));
  return doesPeerRecordOwner ? [] : [{ ...release, owner: UNKNOWN_OWNER }];
}

/**
 * Finds a release of the same ensemble, or else one of another ensemble in the directory that `args` would be installed
 * into.
 */
async function findAffectedRelease(host: Host, args: WrittenEnsemble): Promise<InstalledRelease | undefined> {
  const directory = getReleaseDirectory({ ...args, version: getVersion(args) });
  const releases = await readReleases(host, args.installDir);
  const ofSameEnsemble = releases.find(({ id }) => id === getEnsembleId(args));
  return ofSameEnsemble ?? releases.find(({ home }) => home === directory);
}
