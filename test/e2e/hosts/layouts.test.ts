/** Sources that Cloudera Manager's supervisord or a Docker engine runs, each beside a process called `neighbour`. */
import type { MigrationArgs } from "../../../core/migration/state/args";
import { toEnsemble } from "../../../core/zookeeper/server/build-ensemble";
import type { LabOptions } from "../../lab/lab";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { Scene } from "../direct/scene";
import { createZnodes, readTree } from "../direct/tree";

let scene: Scene;

function useLayout(options: LabOptions): void {
  beforeAll(async () => {
    scene = await Scene.openWithoutTarget({ scenario: "zookeeper", znodes: 50, metrics: false, ...options });
  });
  afterAll(() => scene?.close());
}

/** With these layouts, the lab's arguments name neither the source's directories nor its commands. */
const buildRawArgs = () => scene.buildRawArgs(({ target }) => (target["startsWithData"] = true));

const getStopCommand = ({ source }: MigrationArgs) =>
  toEnsemble("source", source).getCommands("zk-old1").stop;

describe("Cloudera Manager, with ZooKeeper 3.4.5 and the tools of CentOS 7", () => {
  useLayout({ layout: "cloudera", oldHosts: true });

  test("the agent's supervisord is discovered, and the preview passes and asks for maintenance mode", async () => {
    expect(getStopCommand(await discoverMigrationArgs(buildRawArgs()))).toMatch(
      /\/opt\/cloudera\/cm-agent\/bin\/supervisorctl -c \S+supervisord\.conf stop/,
    );
    expect(await runPreview(buildRawArgs())).toEqual({
      refused: "",
      summary: expect.stringContaining("put the ZooKeeper service into maintenance mode in Cloudera Manager"),
    });
  });
});

describe("Docker, whose engine keeps restarting a disabled container", () => {
  useLayout({ layout: "docker" });
  let args: MigrationArgs;
  let neighbourPids: string[];

  const readNeighbourPid = (name: string) => scene.runOnHost(name, "pgrep -x neighbour");
  const listNeighbourPids = () =>
    Promise.all(scene.lab.oldEnsemble.map(({ name }) => readNeighbourPid(name)));

  test("the migration keeps every znode, and interrupts no other container", async () => {
    neighbourPids = await listNeighbourPids();
    const tree = await readTree(scene.lab.inventory.old);
    args = await discoverMigrationArgs(buildRawArgs());
    expect(getStopCommand(args)).toContain("docker stop zookeeper");

    await scene.installTarget(args.target);
    expect(await scene.migrate(args)).toMatchObject({ failed: "" });

    expect(await readTree(scene.lab.inventory.new)).toMatchObject(tree);
    expect(await listNeighbourPids()).toEqual(neighbourPids);
  });

  test("after a reboot of an old host, the rollback brings back all three servers with every write", async () => {
    const { inventory, oldEnsemble } = scene.lab;
    await createZnodes(inventory.new, "/after", 3);
    const tree = await readTree(inventory.new);
    await scene.lab.host("zk-old2").kill();
    await scene.lab.host("zk-old2").start();
    await pollUntil("the engine restarts the disabled container in a loop", async () => {
      neighbourPids[1] = await readNeighbourPid("zk-old2");
      const restarts = await scene.runOnHost("zk-old2", "docker inspect -f '{{.RestartCount}}' zookeeper");
      return Number(restarts) > 1 ? undefined : `${restarts} restarts`;
    });

    expect(await scene.destroy(args)).toMatchObject({ failed: "" });

    await waitForLabQuorum(oldEnsemble);
    for (const host of scene.newEnsemble) expect(await queryServerMode(host)).toContain("ECONNREFUSED");
    expect(await readTree(inventory.old)).toEqual(tree);
    expect(await listNeighbourPids()).toEqual(neighbourPids);
  });
});
