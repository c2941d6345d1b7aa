/**
 * Finds the ensembles that other stacks have installed on some hosts, so that no stack reconfigures another's servers.
 * `installation-conflicts.ts` decides which of them are in the way. The search has two rounds:
 * 1. On all hosts, read which Pulumi resource *owns* each ensemble there (`owner-entries.ts`).
 * 2. On each host, read the owners' installed releases. A release's zoo.cfg shows whether the ensemble is still
 *    installed, and which directories and ports it needs even while it is stopped.
 *
 * An owner is identified by its *instance token*, which is kept in its Pulumi state. Its URN is not enough, because a
 * resource's replacement has the same URN.
 */
import { askEach, listEvidence, type Answer, type Answers, type FailedRequest } from "../../engine/ask";
import { getStackName, type Owner } from "../../engine/journal";
import type { Host } from "../../host/contract";
import {
  getEnsembleId,
  getReleaseDirectory,
  getVersion,
  type WrittenEnsemble,
} from "../../zookeeper/config/args";
import { readReleases, type InstalledRelease } from "./installed-releases";
import {
  findLatestOwner,
  listAddressesWithOwner,
  readJournalCopies,
  type JournalCopy,
} from "./owner-entries";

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
  /** The resource's URNs and its instance token. A resource that is not created yet has no token. */
  readonly caller: { readonly urns?: readonly string[]; readonly instance?: string };
  /** Set for an existing resource whose token is not at hand, as in the provider's `check`. Its URN then has to do. */
  readonly treatsSameUrnAsOwn?: boolean;
}

interface SearchResult {
  readonly others: OtherInstallation[];
  /** By name, the hosts that could not be read, and so may have more installations. */
  readonly failures: Map<string, FailedRequest>;
}

/**
 * Lists every installation on the hosts that has an owner. For a stack that does not exist yet, and so owns none of
 * them.
 */
export function findOwnedInstallations(hosts: readonly Host[]): Promise<SearchResult> {
  return searchHosts(hosts, (host, copies) => readInstallations(host, listOwnedEnsembles(host, copies)));
}

/**
 * Lists the installations that have another owner than the claimant, and those without an owner that it would
 * reconfigure.
 */
export function findOtherInstallations(hosts: readonly Host[], claimant: Claimant): Promise<SearchResult> {
  return searchHosts(hosts, async (host, copies) => {
    const ensemblesOfOthers = listOwnedEnsembles(host, copies).filter(
      ({ owner }) => !isClaimant(owner, claimant),
    );
    const owned = await readInstallations(host, ensemblesOfOthers);
    const ownerless = await findOwnerless(host, copies, claimant.args);
    return [...owned, ...ownerless];
  });
}

/**
 * Runs the two rounds of the header. The second round, `searchHost`, skips the hosts that the first could not reach.
 */
async function searchHosts(
  hosts: readonly Host[],
  searchHost: (host: Host, copies: readonly JournalCopy[]) => Promise<OtherInstallation[]>,
): Promise<SearchResult> {
  const journalAnswers = await askEach(hosts, readJournalCopies);
  const copies = listEvidence(journalAnswers).flat();

  const reachedHosts = journalAnswers.filter(([, answer]) => wasHostReached(answer)).map(([host]) => host);
  const installationAnswers = await askEach(reachedHosts, (host) => searchHost(host, copies));

  // If both rounds have failed on a host, the failure of the first round is the one that is kept.
  const failures = new Map([...listFailures(installationAnswers), ...listFailures(journalAnswers)]);
  return { others: listEvidence(installationAnswers).flat(), failures };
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

interface OwnedEnsemble {
  readonly id: string;
  readonly owner: Owner;
  readonly installDir: string;
}

function listOwnedEnsembles(host: Host, allCopies: readonly JournalCopy[]): OwnedEnsemble[] {
  const ensembles: OwnedEnsemble[] = [];
  for (const copy of allCopies.filter((candidate) => candidate.host === host)) {
    const owner = findLatestOwner(copy, allCopies);
    // The host also has the journals of migrations, which name no ensemble's owner and no installation directory.
    if (owner?.installDir) ensembles.push({ id: copy.id, owner, installDir: owner.installDir });
  }
  return ensembles;
}

function isClaimant(
  owner: Owner,
  { caller: { urns = [], instance }, treatsSameUrnAsOwn }: Claimant,
): boolean {
  if (instance !== undefined && owner.instance === instance) return true;
  const { by: ownerUrns, isInstalling } = owner;
  const hasSameUrn = urns.some((urn) => ownerUrns.includes(urn));
  if (!hasSameUrn) return false;
  // A first installation that was killed has recorded its token on the hosts, but never in Pulumi's state. The same
  // command must be able to resume that installation, so the URN is enough in that case too.
  return Boolean(isInstalling || treatsSameUrnAsOwn);
}

/** Leaves out the ensembles that no longer have a release on the host. */
async function readInstallations(
  host: Host,
  ensembles: readonly OwnedEnsemble[],
): Promise<OtherInstallation[]> {
  const installations: OtherInstallation[] = [];
  for (const { id, owner, installDir } of ensembles) {
    const releases = await readReleases(host, installDir);
    const release = releases.find((candidate) => candidate.id === id);
    if (release) installations.push({ ...release, owner: formatOwner(owner) });
  }
  return installations;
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
  // The installation would change whatever is in its directory, so an owner of any ensemble in that directory counts.
  // The hosts are listed by address, because that is how a zoo.cfg names the members.
  const addressesWithOwner = listAddressesWithOwner(copies, args.installDir);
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
