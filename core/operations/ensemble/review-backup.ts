/** Checks the backup in `restoreFrom` before a managed ensemble restarts on it, and describes what it replaces. Changes nothing. */
import { defineProblem, requireNoProblems } from "../../engine/errors";
import { advise, OR, unset, UP } from "../../engine/remedy";
import { resolveLocalPath } from "../../host/local-path";
import { inspectBackup } from "../../zookeeper/backup/backup-file";
import { formatTxnPoint } from "../../zookeeper/backup/covered-ranges";
import { getRestoreId, type RestoreFrom } from "../../zookeeper/config/args";
import { formatZxid } from "../../zookeeper/protocol/files/file-name";
import { maxZxid } from "../../zookeeper/protocol/files/zxid-order";
import { formatServers } from "../../zookeeper/server/ensemble";
import { hasTransactions } from "../../zookeeper/server/member-data";
import { chooseRestartEpoch } from "../../zookeeper/steps/older-data/older-data";
import type { ReviewedOlderData } from "../../zookeeper/steps/older-data/survivors";
import { checkTreeLoadable, getServerLimits } from "../../zookeeper/steps/seed/server-limits";
import type { EnsembleObservation } from "./observe-hosts";

interface RestoreFacts {
  /** The reachable servers, except those that only have this backup from an interrupted attempt. */
  readonly serversWithOwnData: EnsembleObservation["servers"];
  /** The zxids that the ensemble may have reached. The restart gets a later epoch than all of them. */
  readonly knownZxids: readonly (bigint | undefined)[];
}

/** @throws Refusal if the servers could not load the backup, or it would replace data without `replaceData` */
export async function reviewBackup(
  { runtime, roster }: EnsembleObservation,
  backup: RestoreFrom,
  { serversWithOwnData, knownZxids }: RestoreFacts,
): Promise<ReviewedOlderData> {
  const { tree, lastModifiedMs } = await inspectBackup(backup);
  const members = runtime.ensemble("target").selectServers(roster.wanted);
  const reachableHolders = serversWithOwnData
    .filter(({ data }) => hasTransactions(data))
    .map(({ name }) => name);
  const holders = [...reachableHolders, ...roster.lost];
  const replacesData = holders.length > 0;

  const problems = [...checkTreeLoadable(formatServers(members), getServerLimits(members, false), tree)];
  if (replacesData && !backup.replaceData) problems.push(replacesDataProblem(holders));
  requireNoProblems(problems);

  const point = formatTxnPoint({ zxid: tree.maxZxid, timeMs: lastModifiedMs });
  let description = `the ${tree.znodes} znodes of ${resolveLocalPath(backup.path)}, last changed at zxid ${point}`;
  if (replacesData) {
    const currentZxid = maxZxid(serversWithOwnData.map(({ data }) => data.servingZxid ?? data.fileZxid));
    description += `. It replaces the data of ${holders.join(", ")}, which has reached zxid ${formatZxid(currentZxid)}`;
  }
  return {
    data: {
      donors: [],
      restores: getRestoreId(backup),
      zxid: String(tree.maxZxid),
      epoch: chooseRestartEpoch([tree.maxZxid, ...knownZxids]),
    },
    description,
  };
}

const replacesDataProblem = defineProblem("restore-replaces-data", (holders: readonly string[]) => ({
  where: "restoreFrom",
  message: `a restore would replace the data on ${holders.join(", ")}.`,
  ...advise`Remove ${unset("restoreFrom")}, and run ${UP}. ${OR}Or set restoreFrom.replaceData: true. Every write since the backup is then
    lost, and stays only in version-2.aside-… on the hosts.`,
}));
