/** Runs the script that finds an ensemble's releases in a real shell. */
import { mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspectInstallation } from "../../../core/zookeeper/steps/install/installation";
import { createShellHost } from "../../unit/shell";
import { buildEnsembleArgs } from "../../unit/zookeeper/samples";

const installDir = mkdtempSync(join(tmpdir(), "pulumi-zookeeper-installation-"));
afterAll(() => rmSync(installDir, { recursive: true }));

function writeConfig(version: string, name: string, text: string, modifiedSeconds: number): void {
  const conf = join(installDir, `apache-zookeeper-${version}-bin/conf`);
  mkdirSync(conf, { recursive: true });
  writeFileSync(join(conf, name), text);
  utimesSync(join(conf, name), modifiedSeconds, modifiedSeconds);
}

test("lists the ensemble's own releases, and the members of the one that was configured last", async () => {
  writeConfig("3.7.1", "zoo.cfg.inactive", "dataDir=/data\n", 100);
  writeConfig("3.9.4", "zoo.cfg", "dataDir=/data\nserver.1=old:3181:4181\n", 200);
  writeConfig(
    "3.8.5",
    "zoo.cfg",
    "dataDir=/data\nserver.1=192.0.2.1:3181:4181\nserver.7=[2001:db8::7]:3181:4181\n",
    300,
  );
  writeConfig("3.6.4", "zoo.cfg", "dataDir=/other\nserver.1=other:3181:4181\n", 400);
  writeConfig("$(id)", "zoo.cfg", "dataDir=/data\n", 50);
  const args = buildEnsembleArgs({ installDir, version: "3.9.4", dataDir: "/data" });
  expect(await inspectInstallation(createShellHost("zk1", ["inspect-installation.sh"]), args)).toMatchObject({
    versions: ["3.8.5", "3.9.4"],
    inactiveVersions: ["3.7.1"],
    voters: [
      { id: 1, address: "192.0.2.1" },
      { id: 7, address: "2001:db8::7" },
    ],
    isManaged: false,
  });
});
