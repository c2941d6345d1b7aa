/**
 * Finds out which process holds the lock of a migration or an ensemble, for code that must not disturb it, such as `status`.
 * Changes nothing, and takes no lock.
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

/**
 * A Pulumi command holds the lock for only part of its time. These options let a caller find such a command in between
 * too, if it runs on this machine.
 */
export interface LocalCommandOptions {
  /**
   * Whether a process on this machine belongs to a Pulumi command. Such a command releases the lock between its resources.
   * @default only the lock counts
   */
  readonly isPulumiProcess?: (pid: number) => boolean;
  /**
   * Returns the identity of the last `pulumi up` on this machine, which checks the hosts before it takes any lock.
   * @default only the lock counts
   */
  readonly readLocalUpdate?: () => string | undefined;
}

/**
 * Asks all hosts of a journal who has the lock. A holder counts if it has half of the hosts that answer in one ensemble,
 * because it then blocks other runs (`lockHosts`). Of several holders, the one with the highest rank is returned.
 *
 * @param ensembles the journal's hosts, by ensemble. For a migration, see {@link groupJournalHosts}
 * @returns undefined if the hosts that answer show no holder
 */
export async function findLockHolder(
  ensembles: readonly (readonly Host[])[],
  options: LocalCommandOptions = {},
): Promise<LockHolder | undefined> {
  const holders = (await Promise.all(ensembles.map((hosts) => listHolders(hosts, options)))).flat();
  const update = options.readLocalUpdate?.();
  if (update !== undefined && isLocalPulumiCommand(update, options))
    holders.push({ owner: update, rank: "command" });
  return holders.find((holder) => !holders.some((other) => outranks(other.rank, holder.rank)));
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

/** Returns the live holders that have the lock on at least half of the hosts that answer, once for each such host. */
async function listHolders(hosts: readonly Host[], options: LocalCommandOptions): Promise<LockHolder[]> {
  const readLock = (host: Host) => host.query(readLockScript, { directory: STATE_DIRECTORY });
  const states = listEvidence(await askEach(hosts, readLock));
  const isAlive = ({ owner, isHeld }: LockState) => isHeld || isLocalPulumiCommand(owner, options);
  const live = states.filter((state) => state !== undefined).filter(isAlive);
  const countHosts = (owner: string) => live.filter((state) => state.owner === owner).length;
  return live.filter(({ owner }) => countHosts(owner) >= states.length / 2);
}

function isLocalPulumiCommand(owner: string, { isPulumiProcess }: LocalCommandOptions): boolean {
  const { operator, pid } = parseOwner(owner);
  return operator.endsWith(`@${hostname()}`) && pid !== undefined && isPulumiProcess?.(pid) === true;
}
