/** Whether a move may be undone by letting the source continue with its own files. */
import type { Run } from "../../../../core/engine/journal";
import type { World } from "../../../../core/transports/contract";
import { parseSrvr } from "../../../../core/zookeeper/client/fourlw";
import { cutover } from "../../../../core/zookeeper/live/cutover";
import { touchedSince } from "../../../../core/zookeeper/snapshot/untouched";
import { SRVR_3_4_14 } from "../../transports/fourlw-recorded";
import { FakeHost } from "../../world";
import { answering } from "../answering";

const host = new FakeHost("zk-new1");
host.dial = async () => answering("leader");
const world = { host: () => host } as Pick<World, "host"> as World;
const target = { servers: [{ name: "zk-new1", address: "10.0.0.21" }], clientPort: 2181 };
const now = parseSrvr(SRVR_3_4_14).zxid ?? 0n;

/** A move that followed live. `zxid` is the last one on the target after the switch. */
function followedTo(zxid: bigint): Run {
  const side = { servers: [], clientPort: 2181, dataDir: "/data", dataLogDir: "/data" };
  const args = { origin: side, destination: side, version: "3.7.1", from: "zk-old1", fencedBy: [] };
  const step = cutover.step({ host: "zk-new1", args, says: "" });
  const plan: Run["plan"] = {
    title: "",
    operation: { kind: "move", to: "target" },
    stages: [{ phase: "switch", steps: [step] }],
  };
  return {
    ...{ id: "run-1", plan, owner: "", begun: "", entries: [], outcome: "done", begunSteps: [step] },
    ...{ results: new Map([[step.id, { zxid: String(zxid) }]]), found: new Map() },
    ...{ restarted: false, isUndoing: false },
  };
}

test("a target that followed live counts as used once anybody has written there since the switch", async () => {
  expect(await touchedSince(followedTo(now), world, target)).toBe("untouched");
  expect(await touchedSince(followedTo(now - 1n), world, target)).toBe("touched");
});
