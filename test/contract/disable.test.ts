/**
 * A real standalone server does not start while it is disabled. The end-to-end tests cover the members of an ensemble.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { INVALID_LOG_DIR } from "../../core/zookeeper/protocol/files/file-name";
import { disableServer, enableServer } from "../../core/zookeeper/server/disable";
import { createShellHost } from "../unit/shell";
import { startZooKeeper, type Version } from "./zookeeper";

const host = createShellHost("zk1", ["disable-server.sh", "enable-server.sh"]);

async function tryStartServerAfterSetup(
  version: Version,
  before: (dataDir: string) => Promise<void>,
): Promise<string> {
  try {
    const server = await startZooKeeper(version, { before });
    await server.stop();
    return "started";
  } catch (error) {
    return (error as Error).message;
  }
}

test.each<Version>(["3.4.14", "3.7.1"])(
  "a standalone %s does not start while disabled, and starts once enabled",
  async (version) => {
    const disable = async (dataDir: string) => {
      mkdirSync(`${dataDir}/version-2`);
      await disableServer(host, { dataDir, dataLogDir: dataDir, alone: true });
    };
    expect(await tryStartServerAfterSetup(version, disable)).toMatch(
      new RegExp(`did not start:.*${INVALID_LOG_DIR}`, "s"),
    );
    const disableAndEnable = async (dataDir: string) => {
      await disable(dataDir);
      await enableServer(host, { dataDir, dataLogDir: dataDir });
    };
    expect(await tryStartServerAfterSetup(version, disableAndEnable)).toBe("started");
  },
);

test.each<Version>(["3.4.14", "3.7.1"])(
  "%s stays down after a job has deleted all old logs and snapshots",
  async (version) => {
    const disableAndPurge = async (dataDir: string) => {
      await disableServer(host, { dataDir, dataLogDir: dataDir, alone: true });
      const job = `touch -d '8 days ago' ./*; find . \\( -name 'log*' -o -name 'snap*' \\) -mtime +7 -delete; true`;
      execFileSync("sh", ["-c", job], { cwd: `${dataDir}/version-2`, stdio: "ignore" });
    };
    expect(await tryStartServerAfterSetup(version, disableAndPurge)).toMatch(
      new RegExp(`did not start:.*${INVALID_LOG_DIR}`, "s"),
    );
  },
);
