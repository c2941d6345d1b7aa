/**
 * Network, disk, clock and leader faults during a migration. The migration must succeed or fail with a message that
 * says what to do, and repeating the command must then succeed with every znode.
 */
import { ZK_DATA_DIR } from "../../lab/layout";
import { getNamespaceName } from "../../lab/network";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { runAndCapture, runOrThrow } from "../../lab/shell";
import { setOperatorClock } from "../../operator-clock";
import { expectSuccessOrActionableError, runWithConcurrentFault, withCommandTimeout } from "../direct/faults";
import { afterStep, LAST_WRITES, FROZEN } from "../direct/run-points";
import { SOURCE_SERVER_SCRIPT, TARGET_SERVER_SCRIPT } from "../direct/scene";
import { waitForOwnServersQuorum } from "../harness/own-server";
import { installFakeClocks, shiftHostClockByDays } from "./host-clock";
import { type FaultScenarios } from "./scene";

const HOUR_MS = 3_600_000;

/** Formats a local date as `2026-12-09`, using the Swedish locale because it has that format. */
const formatLocalDate = (date: Date) => date.toLocaleDateString("sv");

export const MIGRATION_FAULTS: FaultScenarios = {
  async "a target server is cut off from all other hosts"(scene) {
    const host = scene.lab.host("zk-new3");
    const result = await scene.moveWithConcurrentFault("target", afterStep("zk.backUpData"), () =>
      host.partition(),
    );
    expectSuccessOrActionableError(result, "zk-new3");
    await host.heal();
    await scene.expectMoveSucceeds("target");
  },

  async "a target server is cut off from its peers until they have elected a leader without it"(scene) {
    const peers = scene.newEnsemble.filter(({ name }) => name !== "zk-new3");
    const changeBlackholeRoutes = (verb: string) =>
      Promise.all(
        peers.map(({ address }) => scene.runOnHost("zk-new3", `ip route ${verb} blackhole ${address}/32`)),
      );
    const result = await scene.moveWithConcurrentFault("target", scene.points.beforeStart, async () => {
      await changeBlackholeRoutes("add");
      await waitForOwnServersQuorum(scene.lab, peers);
      await changeBlackholeRoutes("del");
    });
    expect(result).toMatchObject({ failed: "" });
    await scene.expectSideHasAllZnodes("target");
  },

  async "the operator loses its network"(scene) {
    const changeBlackholeRoutes = (verb: string) =>
      Promise.all(
        scene.lab.specs.map(({ address }) =>
          runAndCapture(["ip", "route", verb, "blackhole", `${address}/32`]),
        ),
      );
    const result = await scene.moveWithConcurrentFault("target", FROZEN, () => changeBlackholeRoutes("add"));
    await changeBlackholeRoutes("del");
    expect(result.failed).toMatch(/zk-(old|new)\d/);
    expect(result.failed).toMatch(/same command|pulumi up/);
    await scene.waitUntilHostLocksAreFree();
    await scene.expectMoveSucceeds("target");
  },

  async "the sessions of the target's sshd are killed in the middle of a transfer"(scene) {
    const kill =
      "for pid in $(ps -e -o pid=,args= | awk '/sshd.*(root@|notty)/ {print $1}'); do kill -9 $pid; done";
    const result = await scene.moveWithConcurrentFault("target", afterStep("zk.backUpData"), () =>
      scene.lab.host("zk-new1").exec(["sh", "-c", kill]),
    );
    expectSuccessOrActionableError(result, "zk-new1");
    await scene.expectMoveSucceeds("target");
  },

  async "the target's disk is full"(scene) {
    await scene.runOnHost("zk-new1", "mount -t tmpfs -o size=40k,mode=755 full /opt/zookeeper/data");
    const result = await withCommandTimeout(scene.migrate());
    expect(result.failed).toMatch(/zk-new1.*No space left/s);
    await scene.runOnHost("zk-new1", "umount /opt/zookeeper/data");
    await scene.expectMoveSucceeds("target");
  },

  async "the source's leader loses leadership while its files are staged"(scene) {
    const leader = await scene.findSourceLeader();
    // The restart may fail only if the cutover has already disabled the server, which renames its myid.
    const restart = `${SOURCE_SERVER_SCRIPT} restart || [ ! -e ${ZK_DATA_DIR}/myid ]`;
    const result = await scene.moveWithConcurrentFault("target", afterStep("zk.backUpData"), () =>
      scene.runOnHost(leader, restart),
    );
    // A move by snapshot copies the files of one leader, whereas a live move can follow the next one.
    if (scene.strategy === "snapshot") {
      expect(result.failed).toContain(`${leader}: this server led when the move was planned`);
      expect(result.failed).toContain("the source serves again, untouched");
      expect(result.output).not.toContain("freeze the");
    } else expectSuccessOrActionableError(result, leader);
    if (result.failed !== "") await waitForLabQuorum(scene.lab.oldEnsemble);
    await scene.expectMoveSucceeds("target");
  },

  async "a byte of a server's snapshot is flipped after the copy"(scene) {
    const flip =
      'for f in /opt/zookeeper/data/version-2/snapshot.*; do printf "\\377" | dd of="$f" bs=1 seek=200 conv=notrunc status=none; done';
    await scene.runOnHost(
      "zk-new2",
      `cp "$1" "$1.good"; sed -i '2i [ "$1" = start ] && { ${flip}; }' "$1"`,
      TARGET_SERVER_SCRIPT,
    );
    const result = await withCommandTimeout(scene.migrate());
    expect(result.failed).toContain("zk-new2");
    expect(result.failed).toContain("the source serves again, untouched");
    await scene.runOnHost("zk-new2", 'mv "$1.good" "$1"', TARGET_SERVER_SCRIPT);
    await scene.expectMoveSucceeds("target");
  },

  async "a target host is limited to one megabit per second in each direction"(scene) {
    const limit = "rate 1mbit burst 32kbit latency 400ms".split(" ");
    await runOrThrow(["tc", "qdisc", "add", "dev", getNamespaceName("zk-new2"), "root", "tbf", ...limit]);
    await scene.runOnHost("zk-new2", 'tc qdisc add dev eth0 root tbf "$@"', ...limit);
    await scene.expectMoveSucceeds("target");
    await scene.runOnHost("zk-new2", "tc qdisc del dev eth0 root");
    await runOrThrow(["tc", "qdisc", "del", "dev", getNamespaceName("zk-new2"), "root"]);
  },

  async "the operator's clock jumps one hour ahead and later two hours back"(scene) {
    try {
      const result = await runWithConcurrentFault(
        (onStep) =>
          scene.migrate(scene.buildArgs(), (event) => {
            if (LAST_WRITES.isAt(event)) setOperatorClock(-HOUR_MS);
            onStep(event);
          }),
        afterStep("zk.backUpData"),
        async () => setOperatorClock(HOUR_MS),
      );
      expect(result).toMatchObject({ failed: "" });
      await scene.expectSideHasAllZnodes("target");
      // The rollback must find the latest operation although, with the clock set back, its start time is not the
      // latest.
      expect(await withCommandTimeout(scene.moveBack())).toMatchObject({ failed: "" });
    } finally {
      jest.useRealTimers();
    }
    await scene.expectMoveSucceeds("target");
  },

  async "a target server's clock jumps ten days ahead and a source server's clock ten days back"(scene) {
    const jumps = { "zk-new2": 10, "zk-old2": -10 };
    const begun = new Date();
    await installFakeClocks(scene, Object.keys(jumps));
    const result = await scene.moveWithConcurrentFault("target", afterStep("zk.backUpData"), () =>
      Promise.all(Object.entries(jumps).map(([name, days]) => shiftHostClockByDays(scene, name, days))),
    );
    expect(result).toMatchObject({ failed: "" });
    await scene.expectSideHasAllZnodes("target");
    // Rolls back, so that the source server is also started with its shifted clock.
    expect(await withCommandTimeout(scene.moveBack())).toMatchObject({ failed: "" });
    await scene.expectMoveSucceeds("target");
    // Confirms that the clocks jumped: the servers' logs must contain the shifted dates, in local time.
    for (const [name, days] of Object.entries(jumps)) {
      const shiftedDates = [begun, new Date()].map((time) =>
        formatLocalDate(new Date(time.getTime() + days * 24 * HOUR_MS)),
      );
      const logs = "/var/log/zookeeper";
      expect(
        await scene.runOnHost(
          name,
          `grep -rl -e "^$1" -e "^$2" ${logs} 2>/dev/null || true`,
          ...shiftedDates,
        ),
      ).not.toBe("");
    }
  },
};
