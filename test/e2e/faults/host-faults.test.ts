/**
 * Each kind of host, disk and clock fault, once. A move must succeed, or fail with a message whose advice keeps every
 * znode. A lab is never reset, and directions alternate, so each move has to cope with what the previous fault left.
 * The model tries these faults at every step, and cutover-faults.test.ts has those inside the cutover.
 */
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { readLossTokens } from "../../loss-tokens";
import { expectSuccessOrActionableError, withCommandTimeout } from "../direct/faults";
import { afterStep, ARMED } from "../direct/run-points";
import { SOURCE_SERVER_SCRIPT, TARGET_SERVER_SCRIPT, type SceneStrategy } from "../direct/scene";
import { installFakeClocks, shiftHostClockByDays } from "./host-clock";
import { FaultScene } from "./scene";

const DAY_MS = 86_400_000;

let scene: FaultScene;

function useScene(strategy: SceneStrategy): void {
  beforeAll(async () => (scene = await FaultScene.openWithStrategy(strategy)));
  afterEach(() => Promise.all(scene.lab.specs.map(({ name }) => scene.lab.host(name).start())));
  afterAll(() => scene?.close());
}

describe("live", () => {
  useScene(undefined);

  test("if a source server dies during the fence, the move is undone without it and needs no further clean-up", async () => {
    const leader = await scene.findSourceLeader();
    const name = leader === "zk-old1" ? "zk-old2" : "zk-old1";
    // A majority of the target fails too, because the move would otherwise succeed without the source server. Their
    // hosts stay up, or the run would lose its lock and could undo nothing.
    const broken = ["zk-new2", "zk-new3"];
    const runOnBroken = (script: string) =>
      Promise.all(broken.map((host) => scene.runOnHost(host, script, TARGET_SERVER_SCRIPT)));
    const result = await scene.moveWithFaultBetweenSteps("target", ARMED, () =>
      Promise.all([
        scene.cutPower([name]),
        runOnBroken(`sed -i.good '2i [ "$1" = start ] && exit 1' "$1"; pkill -9 java || true`),
      ]),
    );
    await runOnBroken('mv "$1.good" "$1"');
    expect(result.failed).toMatch(/zk-new[23]/);
    expect(result.failed).toContain("[move-undone]");
    expect(result.output).toContain(`${name}  could not thaw or start; continuing without it`);
    await scene.expectMoveSucceeds("source");
    await scene.lab.host(name).start();
    // The server was never pinned, so it starts at boot.
    await waitForLabQuorum(scene.lab.oldEnsemble);
  });

  test("the target's disk is full", async () => {
    await scene.ensureActiveSide("source");
    await scene.runOnHost("zk-new1", "mount -t tmpfs -o size=40k,mode=755 full /opt/zookeeper/data");
    const result = await withCommandTimeout(scene.migrate());
    expect(result.failed).toMatch(/zk-new1.*No space left/s);
    await scene.runOnHost("zk-new1", "umount /opt/zookeeper/data");
    await scene.expectMoveSucceeds("target");
  });

  test("after two power cuts the rollback is refused with the possible loss, and succeeds once one host is back", async () => {
    await scene.ensureActiveSide("target");
    await scene.createZnodesOnTarget("/two-cuts");
    const [alive, dead] = await scene.findTargetFollowers();
    await scene.cutPower([dead, await scene.findTargetLeader()]);
    const refused = await scene.moveBack();
    expect(refused.failed).toContain("[too-few-usable-disks]");
    expect(refused.failed).toContain(alive);
    expect(readLossTokens(refused.failed)).toHaveLength(1);
    await scene.lab.host(dead).start();
    await scene.expectMoveSucceeds("source");
  });

  test("a target server's clock jumps ten days ahead and a source server's clock ten days back", async () => {
    await scene.ensureActiveSide("source");
    const jumps = { "zk-new2": 10, "zk-old2": -10 };
    const begun = Date.now();
    await installFakeClocks(scene, Object.keys(jumps));
    const result = await scene.moveWithConcurrentFault("target", afterStep("zk.backUpData"), () =>
      Promise.all(Object.entries(jumps).map(([name, days]) => shiftHostClockByDays(scene, name, days))),
    );
    expect(result).toMatchObject({ failed: "" });
    await scene.expectSideHasAllZnodes("target");
    // Confirms the jump in the server's log. The Swedish locale formats a date as the log does.
    const dates = [begun, Date.now()].map((time) => new Date(time + 10 * DAY_MS).toLocaleDateString("sv"));
    await scene.runOnHost("zk-new2", 'grep -rq -e "^$1" -e "^$2" /var/log/zookeeper', ...dates);
  });

  test("if nothing of the target is left and the loss is accepted, the source serves from its own files", async () => {
    await scene.ensureActiveSide("target");
    await scene.createZnodesOnTarget("/lost");
    await scene.cutPower(scene.newEnsemble.map(({ name }) => name));
    const refused = await scene.moveBack();
    expect((await scene.rollBackAcceptingLoss(refused)).failed).toBe("");
    expect(await scene.collectLostPaths()).toEqual([...scene.writtenOnTarget].sort());
  });
});

describe("by snapshot", () => {
  useScene("snapshot");

  test("the source's leader loses leadership while its files are staged", async () => {
    const leader = await scene.findSourceLeader();
    const restart = `${SOURCE_SERVER_SCRIPT} restart`;
    const result = await scene.moveWithConcurrentFault("target", afterStep("zk.backUpData"), () =>
      scene.runOnHost(leader, restart),
    );
    expect(result.failed).toMatch(/\[leader-changed\].*\[move-undone\]/s);
    expect(result.output).not.toContain("freeze the");
    await waitForLabQuorum(scene.lab.oldEnsemble);
    await scene.expectMoveSucceeds("target");
  });

  test("if the leader dies during the fence, the rollback succeeds without it", async () => {
    await scene.ensureActiveSide("target");
    await scene.createZnodesOnTarget("/fenced");
    const leader = await scene.findTargetLeader();
    const result = await scene.moveWithFaultBetweenSteps("source", ARMED, () =>
      scene.lab.host(leader).kill(),
    );
    expectSuccessOrActionableError(result, leader);
    await scene.expectMoveSucceeds("source");
  });

  test("a byte of a server's snapshot is flipped after the copy", async () => {
    await scene.ensureActiveSide("source");
    const flip =
      'for f in /opt/zookeeper/data/version-2/snapshot.*; do printf "\\377" | dd of="$f" bs=1 seek=200 conv=notrunc status=none; done';
    await scene.runOnHost(
      "zk-new2",
      `cp "$1" "$1.good"; sed -i '2i [ "$1" = start ] && { ${flip}; }' "$1"`,
      TARGET_SERVER_SCRIPT,
    );
    const result = await withCommandTimeout(scene.migrate());
    expect(result.failed).toContain("zk-new2");
    expect(result.failed).toContain("[move-undone]");
    await scene.runOnHost("zk-new2", 'mv "$1.good" "$1"', TARGET_SERVER_SCRIPT);
    await scene.expectMoveSucceeds("target");
  });
});
