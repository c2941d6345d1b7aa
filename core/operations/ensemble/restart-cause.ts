/**
 * Decides whether all members of a managed ensemble must restart together on older data, and so lose writes. Changes nothing.
 * `review-older-data.ts` then chooses that data.
 */
import { Refusal, type Problem } from "../../engine/errors";
import { checkOperation } from "../../migration/state/allowed-operations";
import { restoreDuringMigration } from "../../migration/state/operation-refusals";
import { getHostAddress, type RestoreFrom } from "../../zookeeper/config/args";
import { isMajorityLost } from "../../zookeeper/steps/install/authoritative-lists";
import type { OlderData } from "../../zookeeper/steps/older-data/older-data";
import { findInterruptedRestart } from "./interrupted-restart";
import { listMemberLists } from "./member-lists";
import type { EnsembleObservation } from "./observe-hosts";
import { wasBackupRestored } from "./restored-backups";

export type RestartCause =
  /** `restoreFrom` names a backup that has not been restored yet. */
  { readonly kind: "restore"; readonly backup: RestoreFrom } | MajorityLossCause;

/** The causes for which the data has to come from the surviving members. */
export type MajorityLossCause =
  /** A restart on the data `earlier` was interrupted after it had begun to change the servers. */
  | { readonly kind: "interrupted"; readonly earlier: OlderData }
  /** The user is replacing unreachable members, and the others are too few for a quorum. */
  | { readonly kind: "dead majority" }
  /** Most members have lost their files. `lost-data.ts` finds this cause, once the rounds are planned. */
  | { readonly kind: "empty majority"; readonly problem: Problem };

/**
 * Returns the first of the causes `restore`, `interrupted` and `dead majority` that applies.
 * @throws Refusal if a restore is requested in a state that does not allow it
 */
export async function findRestartCause(observation: EnsembleObservation): Promise<RestartCause | undefined> {
  const { runtime, roster, options } = observation;
  const backup = roster.args.restoreFrom;
  if (backup && !(await wasBackupRestored(runtime, backup, options))) {
    requireRestoreAllowed(observation);
    return { kind: "restore", backup };
  }

  const members = runtime.ensemble("target").selectServers(roster.wanted);
  const interrupted = await findInterruptedRestart(runtime, members, observation);
  if (interrupted?.mustFinish) return { kind: "interrupted", earlier: interrupted.data };

  if (isMajorityUnreachable(observation)) return { kind: "dead majority" };
  return undefined;
}

function requireRestoreAllowed({ situation, options }: EnsembleObservation): void {
  // The state `installed` normally allows a restore. But a migration's target in that state is waiting for the source's data.
  const awaitsMigration = options.isTarget && situation.state === "installed";
  if (awaitsMigration) throw new Refusal([restoreDuringMigration(situation)]);
  const problems = checkOperation(situation, { operation: "restore a backup" });
  if (problems.length > 0) throw new Refusal(problems);
}

/** `roster.lost` names the members that leave and cannot be reached. */
function isMajorityUnreachable({ roster, servers }: EnsembleObservation): boolean {
  const lostAddresses = roster.lost.map((name) => getHostAddress(roster.args.hosts, name));
  return isMajorityLost(listMemberLists(roster.args, servers), ({ address }) =>
    lostAddresses.includes(address),
  );
}
