/** Tests which of a server's files are staged for compaction, and which settings the compaction needs to load them. */
import { summarizeSnapshot } from "../../../../core/zookeeper/protocol/files/rewrite-snapshot";
import {
  copyFileSet,
  createStagingScript,
  truncateFilesScript,
} from "../../../../core/zookeeper/steps/seed/copy-file-set";
import {
  collectBytes,
  streamInChunks,
  streamRecordedSnapshot,
  readRecordedFile,
  type Version,
} from "../protocol/recorded";
import { FakeDiskHost } from "./fake-disk-host";
import { stopOfflineScript } from "../../../../core/zookeeper/steps/seed/offline-start";

const directories = { dataDir: "/logs", dataLogDir: "/logs" };
const limits = { juteMaxBuffer: 1 << 20, extendedTypes: true, containers: true, makesPersistent: false };

async function stageFiles(version: Version, names: readonly string[]) {
  const files = Object.fromEntries(names.map((name) => [name, readRecordedFile(version, name)]));
  const on = new FakeDiskHost("zk-new1");
  on.on(stopOfflineScript, () => undefined)
    .on(createStagingScript, () => undefined)
    .on(truncateFilesScript, () => undefined);
  const staging = { from: new FakeDiskHost("zk-old1", files), directories, on, folder: "/staging" };
  const { settings } = await copyFileSet(staging, { where: "zk-new1", limits });
  const ends = on.getCalls(truncateFilesScript)[0]?.args ?? [];
  return { settings, files: on.files, getStagedSize: (path: string) => Number(ends[ends.indexOf(path) + 1]) };
}

test.each([
  ["sessions that look like TTL znodes", "3.4.5", ["snapshot.16", "log.17"], []],
  ["no TTL znodes", "3.4.14", ["snapshot.4a", "log.41", "log.4c"], []],
  ["TTL znodes in the snapshot", "3.7.1", ["snapshot.51", "log.3a"], ["extendedTypesEnabled=true"]],
  ["TTL znodes in the log alone", "3.9.3-gz", ["snapshot.0.gz", "log.1"], ["extendedTypesEnabled=true"]],
] as const)(
  "a set with %s is compacted with the settings that it needs",
  async (_, version, names, settings) => {
    expect((await stageFiles(version, names)).settings).toEqual(settings);
  },
);

test.each([
  ["3.7.1-snappy", "snapshot.2e.snappy", "log.1b"],
  ["3.9.3-gz", "snapshot.2e.gz", "log.1b"],
  ["3.9.3-no-digest", "snapshot.2c", "log.1a"],
] as const)(
  "a snapshot of %s is staged uncompressed and truncated after its tree",
  async (version, name, log) => {
    const { files, getStagedSize } = await stageFiles(version, [name, log]);
    const path = `/staging/data/version-2/${name.replace(/\.(gz|snappy)$/, "")}`;
    expect(files.get(path)).toEqual(await collectBytes(streamRecordedSnapshot(version, name)));
    const { seal } = await summarizeSnapshot(name, streamInChunks(files.get(path)!));
    expect(getStagedSize(path)).toBe(seal.treeBytes);
    expect(seal.treeBytes).toBeLessThan(files.get(path)!.length);
  },
);
