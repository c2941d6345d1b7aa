/**
 * Models of the scripts that install and change a managed ensemble, on hosts without systemd. Importing this file also
 * replaces the models that start and stop a server with ones that read the release's own files.
 */
import { CommandFailed } from "../../../../core/engine/errors";
import { makeDirectoriesScript } from "../../../../core/host/safe-paths";
import { parseMembers } from "../../../../core/zookeeper/config/members";
import { startScript } from "../../../../core/zookeeper/server/start-server";
import { stopScript } from "../../../../core/zookeeper/server/stop-server";
import {
  listDirectoryScript,
  resolveDirectoriesScript,
} from "../../../../core/zookeeper/steps/install/check-directories";
import { downloadHeadScript } from "../../../../core/zookeeper/steps/install/check-release";
import { createDirectoriesScript } from "../../../../core/zookeeper/steps/install/configure";
import { downloadArchiveScript } from "../../../../core/zookeeper/steps/install/fetch";
import { inspectInstallationScript } from "../../../../core/zookeeper/steps/install/installation";
import { inspectJavaScript } from "../../../../core/zookeeper/steps/install/java";
import { readServerLogScript } from "../../../../core/zookeeper/steps/install/member-steps";
import { inspectHostScript } from "../../../../core/zookeeper/steps/install/preflight";
import { unpackScript } from "../../../../core/zookeeper/steps/install/unpack";
import { gzipSync } from "node:zlib";
import { LAYOUTS, SERVER_LOG } from "../cluster";
import type { Disk } from "../disk";
import { modelScript } from "../script-models";
import { startServer } from "../zookeeper";
import "./server";

/** A fake server exits at once if its zoo.cfg has this key. */
export const FATAL_SETTING = "fatalSetting";

modelScript(inspectHostScript, ({ disk }, { home }) => {
  const lines = [`clock=${Date.now()}`, "uid=0", "memory=16000000"];
  if (disk.exists(`${home}/bin/zkServer.sh`)) lines.push("unpacked=yes");
  return inspectHostScript.parse({ code: 0, stdout: lines.join("\n"), stderr: "" });
});
modelScript(inspectInstallationScript, ({ disk }, { installDir, stateDir }) => {
  const listVersions = (name: string) =>
    disk
      .listByAge(new RegExp(`^${installDir}/apache-zookeeper-[^/]+-bin/conf/${name}$`))
      .map((path) => parseRelease(path).version);
  const versions = listVersions("zoo.cfg");
  const config = `${installDir}/apache-zookeeper-${versions[0]}-bin/conf/zoo.cfg`;
  return {
    versions,
    inactiveVersions: listVersions("zoo.cfg.inactive"),
    voters: readMembers(disk, config).map(({ id, hosts }) => ({ id: Number(id), address: hosts[0]! })),
    isManaged: disk.exists(stateDir),
    hasUnit: false,
    runsSystemd: false,
  };
});
modelScript(inspectJavaScript, () => ({ java: { version: "17.0.15", major: 17 } }));
modelScript(resolveDirectoriesScript, () => ({ realPaths: [], installedLines: [] }));
modelScript(listDirectoryScript, () => []);

// The content of a fake archive is its checksum, which the model of `sha512sum` prints.
modelScript(downloadHeadScript, (_, { url }) => ({ head: gzipSync(url), error: undefined }));
modelScript(downloadArchiveScript, ({ disk }, { destination }) => disk.write(destination, "ab".repeat(64)));
modelScript(unpackScript, ({ disk }, { archive, home }) => {
  disk.write(`${home}/bin/zkServer.sh`, "");
  disk.makeDirectory(`${home}/conf`);
  disk.remove(archive);
});
for (const script of [makeDirectoriesScript, createDirectoriesScript])
  modelScript<{ args: readonly string[]; user: string }, void>(script, ({ disk }, { args }) =>
    args.forEach((path) => disk.makeDirectory(path)),
  );
modelScript(readServerLogScript, ({ disk }) => String(disk.read(SERVER_LOG) ?? "").trimEnd());

// @registryWide: these replace the models in server.ts, which migrations need.
modelScript(startScript, ({ server, disk }, { startCommand }) => {
  const { version, config } = parseRelease(startCommand);
  if (String(disk.read(config)).includes(FATAL_SETTING))
    disk.write(SERVER_LOG, "Invalid config, exiting abnormally\n");
  else if (!server.process && disk.exists(config)) {
    const id = Number(String(disk.read(`${LAYOUTS.target.dataDir}/myid`)));
    server.launch = {
      id,
      version,
      config,
      voterIds: readMembers(disk, config).map((member) => Number(member.id)),
    };
    if (server.launch.voterIds.includes(id)) startServer(server);
  }
  if (server.process) return "";
  throw new CommandFailed(server.name, startScript.name, { code: 1, output: "FAILED TO START" });
});
// zkServer.sh finds the pid file through its own zoo.cfg.
modelScript(stopScript, ({ server, disk }, { stopCommand }) => {
  if (disk.exists(parseRelease(stopCommand).config)) server.process = undefined;
  return server.process && "pid 7\nno zookeeper to stop";
});

/** @param text contains the path of a release */
function parseRelease(text: string): { version: string; config: string } {
  const [home, version] = /\S*\/apache-zookeeper-([\d.]+)-bin/.exec(text)!;
  return { version: version!, config: `${home}/conf/zoo.cfg` };
}

function readMembers(disk: Disk, config: string) {
  const lines = String(disk.read(config) ?? "").split("\n");
  return parseMembers(new Map(lines.map((line) => line.split("=") as [string, string])));
}
