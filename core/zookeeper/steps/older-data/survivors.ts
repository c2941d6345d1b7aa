/** Previews a restart from the surviving servers' files: which server has the newest data, and up to which zxid. Read-only. */
import { Refusal } from "../../../engine/errors";
import { formatTxnPoint } from "../../backup/covered-ranges";
import { inspectTree } from "../../backup/export-tree";
import type { ClickHouseReplica } from "../../protocol/files/clickhouse-replicas";
import { formatZxid } from "../../protocol/files/file-name";
import { listVersionDirs } from "../../server/data/data-directory";
import { listServerNames, type Ensemble } from "../../server/ensemble";
import { findLastKeptWrite } from "../../server/kept-writes";
import { chooseRestartEpoch, type OlderData } from "./older-data";

export interface ReviewedOlderData {
  readonly data: OlderData;
  /** What the ensemble continues with, and what is lost, for the preview. */
  readonly description: string;
  /** The replicas in that data, and in any data that it replaces, as far as that can be read. */
  readonly clickHouseReplicas: readonly ClickHouseReplica[];
}

/**
 * @param knownZxids see {@link chooseRestartEpoch}
 * @throws Refusal if the files of no donor hold a tree
 */
export async function reviewSurvivors(
  donors: Ensemble,
  knownZxids: readonly (bigint | undefined)[],
): Promise<ReviewedOlderData> {
  const { server, zxid, timeMs, written, clickHouseReplicas } = await readNewestTree(donors);
  const point = timeMs === undefined ? formatZxid(zxid) : formatTxnPoint({ zxid, timeMs });
  return {
    data: {
      donors: listServerNames(donors),
      zxid: String(zxid),
      lastWrite: await findLastKeptWrite(donors.servers),
      epoch: chooseRestartEpoch([zxid, ...knownZxids]),
    },
    description: `the ${written.znodes} znodes of ${server} as of zxid ${point}. Every later write is lost`,
    clickHouseReplicas,
  };
}

async function readNewestTree(donors: Ensemble) {
  try {
    return await inspectTree(donors);
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    const fix =
      "Bring back a host with intact files. Or save what is usable with pulumi-zookeeper backup --until, and restore that. " +
      `To start without this data, rename ${listVersionDirs(donors).join(" and ")} there.`;
    throw new Refusal(error.problems.map((problem) => ({ ...problem, fix })));
  }
}
