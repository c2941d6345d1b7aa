/**
 * Finds out which process holds the lock of a migration or an ensemble, for code that must not disturb it, such as `status`.
 * Changes nothing, and takes no lock.
 *
 * Each host records the lock's last owner, and keeps that name after the lock is released. A process counts as a holder if:
 * 1. it holds the lock now; or
 * 2. it is the last owner, and is a Pulumi command that still runs on this machine. Such a command releases the lock after each
 *    resource, and takes it again for the next; or
 * 3. it is a `pulumi up` on this machine that is still checking the hosts, and has not taken the lock yet.
 *
 * The last two cases apply only if the caller passes {@link LocalCommandOptions}.
 */
import { hostname } from "node:os";
import { listHostNames } from "../../arguments/hosts";
import { askEach, listEvidence } from "../../engine/ask";
import { getOperatorName } from "../../engine/journal";
import type { Host } from "../../host/contract";
import { outranks, readLockScript, type LockHolder, type LockState } from "../../journal/lock-rank";
import { STATE_DIRECTORY } from "../../journal/state-directory";
import type { MigrationContext } from "../state/context";
import { listJournalHosts } from "./read-journal";

export interface LocalCommandOptions {
  /** For cases 2 and 3: whether a process on this machine belongs to a Pulumi command. @default no process does */
  readonly isPulumiProcess?: (pid: number) => boolean;
  /** For case 3: returns the identity of the last `pulumi up` on this machine, in the format of an owner. @default there is none */
  readonly readLocalUpdate?: () => string | undefined;
}

/**
 * Asks all hosts of a journal who has the lock. Of several holders, the one with the highest rank is returned.
 *
 * @param ensembles the journal's hosts, by ensemble. For a migration, see {@link groupJournalHosts}
 * @returns undefined if the hosts that answer show no holder
 */
export async function findLockHolder(
  ensembles: readonly (readonly Host[])[],
  options: LocalCommandOptions = {},
): Promise<LockHolder | undefined> {
  const holdersByEnsemble = await Promise.all(ensembles.map((hosts) => findHolderInEnsemble(hosts, options)));
  const candidates = [...holdersByEnsemble, findLocalUpdate(options)];
  return selectHighestRank(candidates.filter((holder) => holder !== undefined));
}

/** An owner counts if it has at least half of the hosts that answer, because it then blocks other runs (`lockHosts`). */
async function findHolderInEnsemble(
  hosts: readonly Host[],
  options: LocalCommandOptions,
): Promise<LockHolder | undefined> {
  const readLock = (host: Host) => host.query(readLockScript, { directory: STATE_DIRECTORY });
  // A host on which the lock was never taken answers with undefined.
  const answers = listEvidence(await askEach(hosts, readLock));
  const holdsOrWillRetake = ({ owner, isHeld }: LockState) => isHeld || isLocalPulumiCommand(owner, options);
  const claims = answers.filter((state) => state !== undefined).filter(holdsOrWillRetake);
  const countHosts = (owner: string) => claims.filter((claim) => claim.owner === owner).length;
  return selectHighestRank(claims.filter(({ owner }) => countHosts(owner) >= answers.length / 2));
}

function findLocalUpdate(options: LocalCommandOptions): LockHolder | undefined {
  const owner = options.readLocalUpdate?.();
  if (owner === undefined || !isLocalPulumiCommand(owner, options)) return undefined;
  return { owner, rank: "command" };
}

function isLocalPulumiCommand(owner: string, { isPulumiProcess }: LocalCommandOptions): boolean {
  const { operator, pid } = parseOwner(owner);
  return operator.endsWith(`@${hostname()}`) && pid !== undefined && isPulumiProcess?.(pid) === true;
}

/** Of holders with equal rank, the first wins. */
function selectHighestRank(holders: readonly LockHolder[]): LockHolder | undefined {
  let highest: LockHolder | undefined;
  for (const holder of holders) {
    if (!highest || outranks(holder.rank, highest.rank)) highest = holder;
  }
  return highest;
}

/** Returns the hosts of a migration's journal, by ensemble. A finalized migration never contacts its source. */
export function groupJournalHosts({ runtime, args }: Pick<MigrationContext, "runtime" | "args">): Host[][] {
  const target = listHostNames(args.target.hosts);
  const source = args.finalized ? [] : listJournalHosts(args).filter((name) => !target.includes(name));
  return [source, target].map((names) => names.map((name) => runtime.host(name)));
}

/**
 * Reads what `formatProcessIdentity` has written, such as `ana@ops1, pid 4711, since 2026-11-28T01:10:22.345Z`. Root on a host
 * can write anything there.
 */
export function parseOwner(owner: string): { operator: string; pid?: number; since?: string } {
  const [, pid, since] = /, pid (\d+), since (\d{4}-[\d-]+T[\d:.]+Z)$/.exec(owner) ?? [];
  const operator = getOperatorName(owner);
  return pid === undefined ? { operator } : { operator, pid: Number(pid), since };
}
