/** Previews a restart from the surviving servers' files: which server has the newest data, and up to which zxid. Read-only. */
import { Refusal } from "../../../engine/errors";
import { exportTree } from "../../backup/export-tree";
import { formatTxnPoint } from "../../backup/unbroken-logs";
import { formatZxid } from "../../protocol/files/file-name";
import type { Bytes } from "../../protocol/files/jute-stream";
import { listVersionDirs } from "../../server/data/data-directory";
import { listServerNames, type Ensemble } from "../../server/ensemble";
import { chooseRestartEpoch, type OlderData } from "./steps";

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
  const discard = async (bytes: Bytes) => {
    for await (const _ of bytes);
  };
  const request = { write: discard, log: () => undefined, allowsBareSnapshot: true };
  const { server, zxid, timeMs, written } = await exportTree(donors, request).catch((error: unknown) => {
    if (!(error instanceof Refusal)) throw error;
    const fix =
      "Bring back a host with intact files. Or save what is usable with pulumi-zookeeper backup --until, and restore that. " +
      `To start without this data, rename ${listVersionDirs(donors).join(" and ")} there.`;
    throw new Refusal(error.problems.map((problem) => ({ ...problem, fix })));
  });
  const point = timeMs === undefined ? formatZxid(zxid) : formatTxnPoint({ zxid, timeMs });
  return {
    data: {
      donors: listServerNames(donors),
      zxid: String(zxid),
      epoch: chooseRestartEpoch([zxid, ...knownZxids]),
    },
    description: `the ${written.znodes} znodes of ${server} as of zxid ${point}. Every later write is lost`,
  };
}
