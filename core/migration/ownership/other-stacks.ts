/**
 * Finds the ensembles that other stacks have installed on some hosts, so that no stack reconfigures another's servers.
 * `installation-conflicts.ts` decides which of them are in the way.
 *
 * An ensemble's journal records which Pulumi resource *owns* the ensemble, and each of its hosts has a *copy* of that
 * journal. A host that was down during a change of owner has an outdated copy. So the search has two rounds:
 * 1. Read the journal copies on all hosts, which together tell each ensemble's current owner.
 * 2. On each host, read the releases that these owners have installed. A release's zoo.cfg shows whether the ensemble is
 *    still installed, and which directories and ports it needs even while it is stopped.
 */
import { askEach, listEvidence, type Answer, type Answers, type FailedRequest } from "../../engine/ask";
import { getStackName, type Owner } from "../../engine/journal";
import type { Host } from "../../host/contract";
import type { WrittenEnsemble } from "../../zookeeper/config/args";
import { readReleases, type InstalledRelease } from "./installed-releases";
import { findLatestOwner, readJournalCopies, type JournalCopy } from "./owner-entries";
import { findOwnerlessRelease } from "./ownerless-release";

export interface OtherInstallation extends Omit<InstalledRelease, "home" | "members"> {
  /** The owner as `takeOverFrom` names it: `project/stack@TOKEN`, or {@link UNKNOWN_OWNER}. */
  readonly owner: string;
  /** The owner's URN, if it is another resource of a stack that has the claimant's project and name. */
  readonly urnInSameStack?: string;
}

/** The `takeOverFrom` for an installation whose owner none of its hosts can tell. */
export const UNKNOWN_OWNER = "owner@unknown";

/** Enough of an instance token to tell the owners of one ensemble apart. */
const SHOWN_TOKEN_LENGTH = 8;

/** The resource that wants to install or change an ensemble on the hosts. */
interface Claimant {
  readonly args: WrittenEnsemble;
  /** `instance` is the *instance token* in the resource's Pulumi state. A resource that is not created yet has none. */
  readonly caller: { readonly urns?: readonly string[]; readonly instance?: string };
  /** See {@link isClaimant}. */
  readonly treatsSameUrnAsOwn?: boolean;
}

interface SearchResult {
  readonly others: OtherInstallation[];
  /** By name, the hosts that could not be read, and so may have more installations. */
  readonly failures: Map<string, FailedRequest>;
}

/** Lists every installation that has an owner. For `init`, whose stack does not exist yet, and so owns none of them. */
export async function findInstallationsOfAnyOwner(hosts: readonly Host[]): Promise<SearchResult> {
  const journals = await readJournals(hosts);
  const installations = await askEach(journals.reachedHosts, (host) =>
    readInstallations(host, listOwnedEnsembles(host, journals.copies)),
  );
  return toSearchResult(journals, installations);
}

/**
 * Lists the installations that have another owner than the claimant, and those without an owner that the claimant would
 * reconfigure.
 */
export async function findOtherInstallations(
  hosts: readonly Host[],
  claimant: Claimant,
): Promise<SearchResult> {
  const journals = await readJournals(hosts);
  const installations = await askEach(journals.reachedHosts, (host) =>
    findOthersOnHost(host, journals.copies, claimant),
  );
  return toSearchResult(journals, installations);
}

/** The result of the first round. */
interface Journals {
  /** The copies from all hosts. */
  readonly copies: readonly JournalCopy[];
  /** The hosts that are worth asking in the second round. */
  readonly reachedHosts: readonly Host[];
  readonly failures: readonly HostFailure[];
}

type HostFailure = [hostName: string, failure: FailedRequest];

async function readJournals(hosts: readonly Host[]): Promise<Journals> {
  const answers = await askEach(hosts, readJournalCopies);
  return {
    copies: listEvidence(answers).flat(),
    reachedHosts: answers.filter(([, answer]) => wasHostReached(answer)).map(([host]) => host),
    failures: listFailures(answers),
  };
}

/** The cause `failed` means that the host is up, and only the command has failed there. */
function wasHostReached(answer: Answer<unknown>): boolean {
  return answer.state === "known" || answer.cause === "failed";
}

function listFailures(answers: Answers<Host, unknown>): HostFailure[] {
  const failures: HostFailure[] = [];
  for (const [{ name }, answer] of answers) {
    if (answer.state === "unknown") failures.push([name, answer]);
  }
  return failures;
}

function toSearchResult(journals: Journals, installations: Answers<Host, OtherInstallation[]>): SearchResult {
  // If both rounds have failed on a host, the failure of the first round is kept, because it comes last here.
  const failures = new Map([...listFailures(installations), ...journals.failures]);
  return { others: listEvidence(installations).flat(), failures };
}

async function findOthersOnHost(
  host: Host,
  allCopies: readonly JournalCopy[],
  claimant: Claimant,
): Promise<OtherInstallation[]> {
  const ensemblesOfOthers = listOwnedEnsembles(host, allCopies).filter(
    ({ owner }) => !isClaimant(owner, claimant),
  );
  const installationsOfOthers = await readInstallations(host, ensemblesOfOthers, claimant.caller.urns);
  const ownerless = await findOwnerlessRelease(host, allCopies, {
    args: claimant.args,
    isClaimant: (owner) => isClaimant(owner, claimant),
  });
  if (!ownerless) return installationsOfOthers;
  return [...installationsOfOthers, { ...ownerless, owner: UNKNOWN_OWNER }];
}

interface OwnedEnsemble {
  readonly id: string;
  readonly owner: Owner;
  readonly installDir: string;
}

/** Lists the ensembles whose journal is on this host, each with the newest owner that any host records for it. */
function listOwnedEnsembles(host: Host, allCopies: readonly JournalCopy[]): OwnedEnsemble[] {
  const ensembles: OwnedEnsemble[] = [];
  for (const copy of allCopies.filter((candidate) => candidate.host === host)) {
    const owner = findLatestOwner(copy, allCopies);
    // The host also has the journals of migrations, which name no ensemble's owner and no installation directory.
    if (owner?.installDir) ensembles.push({ id: copy.id, owner, installDir: owner.installDir });
  }
  return ensembles;
}

/**
 * Whether the recorded owner is the claimant itself. Normally they must have the same instance token, because a URN is
 * shared by a resource and its replacement. The same URN is enough in two cases, in which the claimant lacks its token:
 * - `isInstalling`: a first installation was killed. It has recorded its token on the hosts, but not in Pulumi's state,
 *   and the same command must be able to resume it.
 * - `treatsSameUrnAsOwn`: the resource exists, but its token is not at hand, as in the provider's `check`.
 */
function isClaimant(
  owner: Owner,
  { caller: { urns = [], instance }, treatsSameUrnAsOwn }: Claimant,
): boolean {
  if (instance !== undefined && owner.instance === instance) return true;
  const { by: ownerUrns, isInstalling } = owner;
  const hasSameUrn = urns.some((urn) => ownerUrns.includes(urn));
  if (!hasSameUrn) return false;
  return Boolean(isInstalling || treatsSameUrnAsOwn);
}

/** Leaves out the ensembles that no longer have a release on the host. */
async function readInstallations(
  host: Host,
  ensembles: readonly OwnedEnsemble[],
  claimantUrns: readonly string[] = [],
): Promise<OtherInstallation[]> {
  const installations: OtherInstallation[] = [];
  for (const { id, owner, installDir } of ensembles) {
    const releases = await readReleases(host, installDir);
    const release = releases.find((candidate) => candidate.id === id);
    if (!release) continue;
    const urnInSameStack = findUrnInSameStack(owner, claimantUrns);
    installations.push({ ...release, owner: formatOwner(owner), urnInSameStack });
  }
  return installations;
}

function findUrnInSameStack({ by: [ownerUrn] }: Owner, claimantUrns: readonly string[]): string | undefined {
  if (ownerUrn === undefined || claimantUrns.includes(ownerUrn)) return undefined;
  return claimantUrns.map(getStackName).includes(getStackName(ownerUrn)) ? ownerUrn : undefined;
}

/** Returns `project/stack@TOKEN`. */
function formatOwner({ by: [urn = ""], instance = "" }: Owner): string {
  return `${getStackName(urn)}@${instance.slice(0, SHOWN_TOKEN_LENGTH)}`;
}
