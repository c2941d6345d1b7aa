/** A real server compacts a staged set of files into one snapshot. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createReadStream, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import type { Host } from "../../core/host/contract";
import { drainGenerator } from "../../core/zookeeper/protocol/files/drain";
import { createEmptyVerdict, walkLog } from "../../core/zookeeper/protocol/files/log";
import { FRAME_BYTES } from "../../core/zookeeper/protocol/files/log-end";
import { summarizeSnapshot } from "../../core/zookeeper/protocol/files/rewrite-snapshot";
import {
  getCompactedPath,
  compactOffline,
  awaitSnapshotScript,
} from "../../core/zookeeper/steps/seed/offline-start";
import { streamInChunks, encodeLog, readRecordedFile } from "../unit/zookeeper/protocol/recorded";
import { setUpSshFixture } from "./ssh-fixture";
import { locateRelease } from "./zookeeper";

const scene = setUpSshFixture();
const LIMITS = { runAs: "root", maxHeap: "128m", juteMaxBuffer: DEFAULT_JUTE_MAX_BUFFER, trustEmpty: true };

let home: string;
beforeAll(() => {
  home = locateRelease("3.7.1", scene.path("."));
});

/**
 * A Python script that holds a port as an outgoing connection does: bound, but not listening. Node itself would share
 * the port.
 */
const HOLD_PORT = `
import socket, sys
held = socket.socket()
held.bind(("127.0.0.1", int(sys.argv[1])))
print("held", flush=True)
sys.stdin.read()`;
import { DEFAULT_JUTE_MAX_BUFFER } from "../../core/zookeeper/config/setting-values";

test("compaction succeeds although another connection holds the port that the server would use", async () => {
  const folder = scene.path("staging");
  mkdirSync(folder);
  // Occupy the first port that compactOffline tries.
  const port = 20_000 + (process.pid % 20_000);
  const holder = spawn("python3", ["-c", HOLD_PORT, String(port)], { stdio: ["pipe", "pipe", "inherit"] });
  await once(holder.stdout, "data");
  try {
    const empty = { folder, home, settings: [], lastZxid: 0n };
    expect(await compactOffline(scene.zk1, { ...LIMITS, ...empty })).toMatch(/snapshot\.0$/);
  } finally {
    holder.stdin.end();
    await once(holder, "exit");
  }
});

test("a log that repeats transactions gives the same tree as one that has each of them once", async () => {
  const records: Buffer[] = [];
  for (const name of ["log.1", "log.3a"]) {
    const log = readRecordedFile("3.7.1", name);
    const collectRecord = (payload: Buffer, offset: number) =>
      records.push(log.subarray(offset, offset + FRAME_BYTES + payload.length + 1));
    await drainGenerator(walkLog(createEmptyVerdict(name), streamInChunks(log), collectRecord));
  }
  const compactAndSummarize = async (name: string, log: readonly Buffer[]) => {
    const folder = scene.path(name);
    mkdirSync(`${folder}/log/version-2`, { recursive: true });
    writeFileSync(`${folder}/log/version-2/log.1`, Buffer.concat([encodeLog(), ...log]));
    const set = { folder, home, settings: ["extendedTypesEnabled=true"], lastZxid: BigInt(records.length) };
    const path = getCompactedPath(folder, await compactOffline(scene.zk1, { ...LIMITS, ...set }));
    return (await summarizeSnapshot(path, createReadStream(path))).summary;
  };

  const tree = await compactAndSummarize("once", records);
  expect(tree.znodes).toBe(70);
  expect(await compactAndSummarize("twice", [...records.slice(0, 70), ...records.slice(10)])).toEqual(tree);
});

test("a compaction that is repeated after a kill ends the server of the first attempt", async () => {
  const folder = scene.path("interrupted");
  mkdirSync(folder);
  const options = { ...LIMITS, folder, home, settings: [], lastZxid: 0n };
  const dying: Host = {
    ...scene.zk1,
    async query(script, ...rest) {
      const result = await scene.zk1.query(script, ...rest);
      if (script.name === awaitSnapshotScript.name) throw new Error("killed");
      return result;
    },
  };
  await expect(compactOffline(dying, options)).rejects.toThrow("killed");
  const pid = Number(readFileSync(`${folder}/fold.pid`, "utf8"));
  expect(await compactOffline(scene.zk1, options)).toMatch(/snapshot\.0$/);
  const { code } = await scene.zk1.run(["grep", "-q", "fold.cfg", `/proc/${pid}/cmdline`], { accept: "any" });
  if (code === 0) process.kill(pid, "SIGKILL");
  expect({ firstServerRuns: code === 0 }).toEqual({ firstServerRuns: false });
});
