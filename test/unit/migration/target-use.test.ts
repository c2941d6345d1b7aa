/** Tests whether the target is still unused, so that a move can be undone by restarting the source on its own files. */
import type { Run } from "../../../core/engine/journal";
import { parseSrvr } from "../../../core/zookeeper/protocol/four-letter-words";
import { cutover } from "../../../core/zookeeper/steps/cutover/cutover";
import { detectUseSinceMove } from "../../../core/migration/state/untouched";
import { SRVR_3_4_14 } from "../host/fourlw-recorded";
import { fakeEnsemble, FakeRuntime } from "../runtime";
import { createFakeServerSocket } from "../zookeeper/fake-client-port";

const runtime = new FakeRuntime(["zk-new1"]);
runtime.host("zk-new1").dial = async () => createFakeServerSocket("leader");
const target = fakeEnsemble("target", ["zk-new1"]).withHosts(runtime);
const now = parseSrvr(SRVR_3_4_14).zxid ?? 0n;

/** Builds the run of a live move. `zxid` is the target's last zxid after the cutover. */
function buildLiveMoveRun(zxid: bigint): Run {
  const params = { donor: "zk-old1", supportsContainers: true, fencedBy: [] };
  const step = cutover.step({ from: fakeEnsemble("source", ["zk-old1"]), to: target }, { params });
  const plan: Run["plan"] = {
    title: "",
    operation: { kind: "move", to: "target" },
    stages: [{ phase: "cutover", steps: [step] }],
  };
  return {
    ...{
      id: "run-1",
      plan,
      owner: "",
      begun: "",
      entries: [],
      deferred: new Set(),
      deferredUndo: new Set(),
      outcome: "done",
      begunSteps: [step],
    },
    ...{ results: new Map([[step.id, { lastZxid: "1", zxid: String(zxid) }]]), found: new Map() },
    ...{ restarted: false, isUndoing: false },
  };
}

test("the target of a live move counts as used once a client has written to it after the cutover", async () => {
  expect(await detectUseSinceMove(buildLiveMoveRun(now), target)).toBe("untouched");
  expect(await detectUseSinceMove(buildLiveMoveRun(now - 1n), target)).toBe("touched");
});
