/**
 * Runs inspect-host.sh, which reads the basic facts about a host that ZooKeeper is to be installed on: its memory,
 * disks, clock and tools, and what its data directories hold. `ObservedHost` in `preflight.ts` describes the fields.
 */
import { readOnce } from "../../../engine/observation";
import type { Host } from "../../../host/contract";
import { defineScript, splitFirstWord, type ScriptOutput } from "../../../host/script";
import { getReleaseDirectory, type EnsembleArgs } from "../../config/args";
import { INVALID_LOG_PATTERN } from "../../protocol/files/file-name";

/**
 * Several checks need these facts, so they are cached. That is done here with `readOnce`, and not with the script's
 * option `isShared`, because the clock offset must be computed at the moment when the script really runs.
 */
export function runInspectionScript(host: Host, args: EnsembleArgs) {
  const { runAs: user, installDir, dataDir, dataLogDir, logDir } = args;
  const home = getReleaseDirectory(args);
  const params = {
    home,
    user,
    installDir,
    dataDir,
    dataLogDir,
    logDir,
    disablingFilesPattern: INVALID_LOG_PATTERN,
  };
  return readOnce(JSON.stringify(["host", host.name, host.address, params]), host, async () => {
    const askedAt = new Date().getTime();
    const { clockMs, ...seen } = await host.query(inspectHostScript, params, {
      ownChannel: true,
      timeoutMs: 60_000,
    });
    return { ...seen, clockOffsetMs: measureClockOffset(clockMs, askedAt, new Date().getTime()) };
  });
}

export const inspectHostScript = defineScript<{
  home: string;
  user: string;
  installDir: string;
  dataDir: string;
  dataLogDir: string;
  logDir: string;
  disablingFilesPattern: string;
}>(__dirname, "scripts/inspect-host.sh").returning(parseInspection);

function parseInspection(output: ScriptOutput) {
  const readPairs = (key: string) => output.all(key).map(splitFirstWord);
  return {
    clockMs: Number(output.first("clock")),
    hasData: output.has("data"),
    obstacles: output.all("obstacle"),
    freeKiB: new Map(readPairs("free").map(([free, dir]) => [dir, Number(free)])),
    memoryKiB: Number(output.first("memory")),
    isRoot: output.first("uid") === "0",
    missingTools: output.all("missing"),
    myid: output.first("myid"),
    unpacked: output.has("unpacked"),
    runsSystemd: output.has("systemd"),
    otherUnit: output.first("unit"),
    foreignFiles: new Map(readPairs("foreign").map(([owner, path]) => [path, owner])),
  };
}

/**
 * Returns the host's clock offset in milliseconds. The host read its clock between our request and its response, so
 * only a time outside that interval is an offset.
 */
function measureClockOffset(clockMs: number, askedAt: number, answeredAt: number): number {
  if (clockMs < askedAt) return clockMs - askedAt;
  if (clockMs > answeredAt) return clockMs - answeredAt;
  return 0;
}
