/** Previews a restart from the surviving servers' files: which server has the newest data, and up to which zxid. Read-only. */
import { Refusal } from "../../../engine/errors";
import { formatTxnPoint } from "../../backup/covered-ranges";
import { exportTree } from "../../backup/export-tree";
import { formatZxid } from "../../protocol/files/file-name";
import type { Bytes } from "../../protocol/files/jute-stream";
import { listVersionDirs } from "../../server/data/data-directory";
import { listServerNames, type Ensemble } from "../../server/ensemble";
import { findLastKeptWrite } from "../../server/kept-writes";
import { chooseRestartEpoch, type OlderData } from "./older-data";

export interface ReviewedOlderData {
  readonly data: OlderData;
  /** What the ensemble continues with, and what is lost, for the preview. */
  readonly description: string;
}

/**
 * @param knownZxids see {@link chooseRestartEpoch}
 * @throws Refusal if the files of no donor hold a tree
 */
export async function reviewSurvivors(
  donors: Ensemble,
  knownZxids: readonly (bigint | undefined)[],
): Promise<ReviewedOlderData> {
  const { server, zxid, timeMs, written } = await readNewestTree(donors);
  const point = timeMs === undefined ? formatZxid(zxid) : formatTxnPoint({ zxid, timeMs });
  return {
    data: {
      donors: listServerNames(donors),
      zxid: String(zxid),
      lastWrite: await findLastKeptWrite(donors.servers),
      epoch: chooseRestartEpoch([zxid, ...knownZxids]),
    },
    description: `the ${written.znodes} znodes of ${server} as of zxid ${point}. Every later write is lost`,
  };
}

/** Reads the tree as the restart would, and discards its bytes. */
async function readNewestTree(donors: Ensemble) {
  const discard = async (bytes: Bytes) => {
    for await (const _ of bytes);
  };
  try {
    return await exportTree(donors, { write: discard, log: () => undefined, allowsBareSnapshot: true });
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    const fix =
      "Bring back a host with intact files. Or save what is usable with pulumi-zookeeper backup --until, and restore that. " +
      `To start without this data, rename ${listVersionDirs(donors).join(" and ")} there.`;
    throw new Refusal(error.problems.map((problem) => ({ ...problem, fix })));
  }
}
