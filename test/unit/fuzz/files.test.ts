/** Fuzzes the readers of ZooKeeper's data files, which must report the damage or throw a user-facing error. */
import { validateLog } from "../../../core/zookeeper/protocol/files/log";
import { summarizeSnapshot, rewriteSnapshot } from "../../../core/zookeeper/protocol/files/rewrite-snapshot";
import { validateSnapshot } from "../../../core/zookeeper/protocol/files/snapshot";
import { streamInChunks, readRecordedFile } from "../zookeeper/protocol/recorded";
import { arbitraryMangledBytes, expectNoCrash } from "./fuzz";

const SNAPSHOTS = [
  readRecordedFile("3.4.14", "snapshot.3f"),
  readRecordedFile("3.7.1", "snapshot.39"),
  readRecordedFile("3.7.1", "snapshot.0"),
];
const LOGS = [
  readRecordedFile("3.4.14", "log.1"),
  readRecordedFile("3.4.14", "log.41"),
  readRecordedFile("3.7.1", "log.1"),
].map(trimLogPadding);

test("a damaged snapshot is checked without crashing", () =>
  expectNoCrash(arbitraryMangledBytes(SNAPSHOTS), (bytes) =>
    validateSnapshot("snapshot.39", streamInChunks(bytes, 1000)),
  ));

test("a damaged snapshot is described or refused", () =>
  expectNoCrash(arbitraryMangledBytes(SNAPSHOTS), (bytes) =>
    summarizeSnapshot("snapshot.39", streamInChunks(bytes, 1000)),
  ));

test("a damaged snapshot is rewritten or refused", () =>
  expectNoCrash(arbitraryMangledBytes(SNAPSHOTS), async (bytes) => {
    const fit = rewriteSnapshot("snapshot.39", streamInChunks(bytes, 1000));
    for await (const _ of fit.bytes);
  }));

test("a damaged transaction log is checked without crashing", () =>
  expectNoCrash(arbitraryMangledBytes(LOGS), (bytes) => validateLog("log.1", streamInChunks(bytes, 1000))));

/** Cuts off most of the zeros with which ZooKeeper preallocates a log, so that the tests need not read them. */
function trimLogPadding(log: Buffer): Buffer {
  const end = log.findLastIndex((byte) => byte !== 0);
  return log.subarray(0, end + 200);
}
