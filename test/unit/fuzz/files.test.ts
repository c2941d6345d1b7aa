/** Fuzzes the readers of ZooKeeper's data files, which must report the damage or throw a user-facing error. */
import { judgeLog } from "../../../core/zookeeper/protocol/files/log";
import { describeSnapshot, refitSnapshot } from "../../../core/zookeeper/protocol/files/refit-snapshot";
import { judgeSnapshot } from "../../../core/zookeeper/protocol/files/snapshot";
import { inChunks, recorded } from "../zookeeper/protocol/recorded";
import { mangledBytes, survives } from "./fuzz";

const SNAPSHOTS = [
  recorded("3.4.14", "snapshot.3f"),
  recorded("3.7.1", "snapshot.39"),
  recorded("3.7.1", "snapshot.0"),
];
const LOGS = [recorded("3.4.14", "log.1"), recorded("3.4.14", "log.41"), recorded("3.7.1", "log.1")].map(
  withoutPadding,
);

test("a damaged snapshot is checked without crashing", () =>
  survives(mangledBytes(SNAPSHOTS), (bytes) => judgeSnapshot("snapshot.39", inChunks(bytes, 1000))));

test("a damaged snapshot is described or refused", () =>
  survives(mangledBytes(SNAPSHOTS), (bytes) => describeSnapshot("snapshot.39", inChunks(bytes, 1000))));

test("a damaged snapshot is rewritten or refused", () =>
  survives(mangledBytes(SNAPSHOTS), async (bytes) => {
    const fit = refitSnapshot("snapshot.39", inChunks(bytes, 1000));
    for await (const _ of fit.bytes);
  }));

test("a damaged transaction log is checked without crashing", () =>
  survives(mangledBytes(LOGS), (bytes) => judgeLog("log.1", inChunks(bytes, 1000))));

/** A server fills its log with zeros ahead of what it writes. The tests need not read all of them. */
function withoutPadding(log: Buffer): Buffer {
  const end = log.findLastIndex((byte) => byte !== 0);
  return log.subarray(0, end + 200);
}
