/** A real standalone server does not start while it is kept down. The journeys test the servers of ensembles. */
import { mkdirSync } from "node:fs";
import { NO_LOG } from "../../core/zookeeper/files/file-name";
import { disableServer, enableServer } from "../../core/zookeeper/disable";
import { shellHost } from "../unit/shell";
import { startZooKeeper, type Version } from "./zookeeper";

const host = shellHost("zk1");

async function startAfter(version: Version, before: (dataDir: string) => Promise<void>): Promise<string> {
  try {
    const server = await startZooKeeper(version, { before });
    await server.stop();
    return "started";
  } catch (error) {
    return (error as Error).message;
  }
}

test.each<Version>(["3.4.14", "3.7.1"])("%s, alone: kept down, and free again", async (version) => {
  const kept = async (dataDir: string) => {
    mkdirSync(`${dataDir}/version-2`);
    await disableServer(host, { dataDir, dataLogDir: dataDir, alone: true });
  };
  expect(await startAfter(version, kept)).toMatch(new RegExp(`did not start:.*${NO_LOG}`, "s"));
  const freed = async (dataDir: string) => {
    await kept(dataDir);
    await enableServer(host, { dataDir, dataLogDir: dataDir });
  };
  expect(await startAfter(version, freed)).toBe("started");
});
