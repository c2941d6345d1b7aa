/**
 * Network, disk, clock and leader faults during a migration. The migration must succeed or fail with a message that
 * says what to do, and repeating the command must then succeed with every znode.
 */
import { RESERVED_ADDRESS } from "../../../core/zookeeper/protocol/srvr";
import { ZK_CLIENT_PORT } from "../../lab/layout";
import { namespaceOf } from "../../lab/network";
import { untilQuorum } from "../../lab/old-zookeeper";
import { capture, must } from "../../lab/shell";
import { until } from "../../lab/wait";
import { setOperatorClock } from "../../operator-clock";
import { expectSaid, happening, within } from "../direct/faults";
import { after, LAST_WRITES, LEADER_STOPPED } from "../direct/places";
import { OLD_SERVER } from "../direct/scene";
import { giveClocks, setHostClock } from "./host-clock";
import { type Faults } from "./scene";

const HOUR_MS = 3_600_000;
const NEW_SERVER = "/opt/zookeeper/apache-zookeeper-3.7.1-bin/bin/zkServer.sh";
const SRVR = `exec 3<>/dev/tcp/${RESERVED_ADDRESS}/${ZK_CLIENT_PORT} && echo srvr >&3 && cat <&3`;

/** Formats a local date as `2026-12-09`, using the Swedish locale because it has that format. */
const dayOf = (date: Date) => date.toLocaleDateString("sv");

export const ON_THE_WAY_FORWARD: Faults = {
  async "a target server is cut off from all other hosts"(scene) {
    const host = scene.lab.host("zk-new3");
    const told = await scene.moveWhile("target", after("zk.backUpData"), () => host.partition());
    expectSaid(told, "zk-new3");
    await host.heal();
    await scene.thenAgain("target");
  },

  async "a target server is cut off from its peers until they have elected a leader without it"(scene) {
    const peers = scene.newEnsemble.filter(({ name }) => name !== "zk-new3");
    const route = (verb: string) =>
      Promise.all(
        peers.map(({ address }) => scene.on("zk-new3", `ip route ${verb} blackhole ${address}/32`)),
      );
    const told = await scene.moveWhile("target", scene.places.beforeStart, async () => {
      await route("add");
      // The servers are queried from their own hosts, because a live move keeps their client port closed until the
      // cutover.
      await until("two of the new servers lead and follow", async () => {
        const answers = await Promise.all(peers.map(({ name }) => scene.on(name, 'bash -c "$1"', SRVR)));
        return answers.some((answer) => answer.includes("Mode: leader")) ? undefined : answers.join("\n");
      });
      await route("del");
    });
    expect(told).toMatchObject({ failed: "" });
    await scene.expectWhole("target");
  },

  async "the operator loses its network"(scene) {
    const route = (verb: string) =>
      Promise.all(
        scene.lab.specs.map(({ address }) => capture(["ip", "route", verb, "blackhole", `${address}/32`])),
      );
    const told = await scene.moveWhile("target", LEADER_STOPPED, () => route("add"));
    await route("del");
    expect(told.failed).toMatch(/zk-(old|new)\d/);
    expect(told.failed).toMatch(/same command|pulumi up/);
    await scene.untilUnlocked();
    await scene.thenAgain("target");
  },

  async "the sessions of the target's sshd are killed in the middle of a transfer"(scene) {
    const kill =
      "for pid in $(ps -e -o pid=,args= | awk '/sshd.*(root@|notty)/ {print $1}'); do kill -9 $pid; done";
    const told = await scene.moveWhile("target", after("zk.backUpData"), () =>
      scene.lab.host("zk-new1").exec(["sh", "-c", kill]),
    );
    expectSaid(told, "zk-new1");
    await scene.thenAgain("target");
  },

  async "the target's disk is full"(scene) {
    await scene.on("zk-new1", "mount -t tmpfs -o size=40k,mode=755 full /opt/zookeeper/data");
    const told = await within(scene.forward());
    expect(told.failed).toMatch(/zk-new1.*No space left/s);
    await scene.on("zk-new1", "umount /opt/zookeeper/data");
    await scene.thenAgain("target");
  },

  async "the source's leader loses leadership while its files are staged"(scene) {
    const leader = await scene.oldLeader();
    const told = await scene.moveWhile("target", after("zk.backUpData"), () =>
      scene.on(leader, `${OLD_SERVER} restart`),
    );
    expect(told.failed).toContain(`${leader} in the lead, as when the move was planned`);
    expect(told.failed).toContain("the source serves again, untouched");
    expect(told.said).not.toMatch(/stop \((follower|leader)\)/);
    await untilQuorum(scene.lab.oldEnsemble);
    await scene.thenAgain("target");
  },

  async "a byte of a server's snapshot is flipped after the copy"(scene) {
    const flip =
      'for f in /opt/zookeeper/data/version-2/snapshot.*; do printf "\\377" | dd of="$f" bs=1 seek=200 conv=notrunc status=none; done';
    await scene.on(
      "zk-new2",
      `cp "$1" "$1.good"; sed -i '2i [ "$1" = start ] && { ${flip}; }' "$1"`,
      NEW_SERVER,
    );
    const told = await within(scene.forward());
    expect(told.failed).toContain("zk-new2");
    expect(told.failed).toContain("the source serves again, untouched");
    await scene.on("zk-new2", 'mv "$1.good" "$1"', NEW_SERVER);
    await scene.thenAgain("target");
  },

  async "a target host is limited to one megabit per second in each direction"(scene) {
    const limit = "rate 1mbit burst 32kbit latency 400ms".split(" ");
    await must(["tc", "qdisc", "add", "dev", namespaceOf("zk-new2"), "root", "tbf", ...limit]);
    await scene.on("zk-new2", 'tc qdisc add dev eth0 root tbf "$@"', ...limit);
    await scene.thenAgain("target");
    await scene.on("zk-new2", "tc qdisc del dev eth0 root");
    await must(["tc", "qdisc", "del", "dev", namespaceOf("zk-new2"), "root"]);
  },

  async "the operator's clock jumps one hour ahead and later two hours back"(scene) {
    try {
      const told = await happening(
        (onStep) =>
          scene.forward(scene.args(), (event) => {
            if (LAST_WRITES.isAt(event)) setOperatorClock(-HOUR_MS);
            onStep(event);
          }),
        after("zk.backUpData"),
        async () => setOperatorClock(HOUR_MS),
      );
      expect(told).toMatchObject({ failed: "" });
      await scene.expectWhole("target");
      // Because the clock was set back, the latest operation is not the one with the latest start time.
      expect(await within(scene.back())).toMatchObject({ failed: "" });
    } finally {
      jest.useRealTimers();
    }
    await scene.thenAgain("target");
  },

  async "a target server's clock jumps ten days ahead and a source server's clock ten days back"(scene) {
    const jumps = { "zk-new2": 10, "zk-old2": -10 };
    const begun = new Date();
    await giveClocks(scene, Object.keys(jumps));
    const told = await scene.moveWhile("target", after("zk.backUpData"), () =>
      Promise.all(Object.entries(jumps).map(([name, days]) => setHostClock(scene, name, days))),
    );
    expect(told).toMatchObject({ failed: "" });
    await scene.expectWhole("target");
    // The rollback starts the old server with its changed clock.
    expect(await within(scene.back())).toMatchObject({ failed: "" });
    await scene.thenAgain("target");
    // Confirms that the clocks jumped: the servers' logs must contain the shifted dates, in local time.
    for (const [name, days] of Object.entries(jumps)) {
      const then = [begun, new Date()].map((at) => dayOf(new Date(at.getTime() + days * 24 * HOUR_MS)));
      const logs = "/alidata1/log /var/log/zookeeper";
      expect(
        await scene.on(name, `grep -rl -e "^$1" -e "^$2" ${logs} 2>/dev/null || true`, ...then),
      ).not.toBe("");
    }
  },
};
