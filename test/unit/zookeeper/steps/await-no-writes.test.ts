/**
 * Tests the step that waits for writes to stop on an ensemble that keeps serving. An unchanged zxid counts only while
 * the server serves.
 */
import { awaitNoWrites } from "../../../../core/zookeeper/steps/fence/await-no-writes";
import { checkNoWritesSince } from "../../../../core/zookeeper/steps/tail/check-no-writes-since";
import { parseSrvr } from "../../../../core/zookeeper/protocol/four-letter-words";
import { SRVR_3_4_14 } from "../../host/fourlw-recorded";
import { createTestContext, fakeEnsemble, FakeRuntime } from "../../runtime";
import { createFakeServerSocket, type FakeServerState } from "../fake-client-port";

/** Runs the step against a server that goes through `states`, one for each query, and then stays in the last state. */
function runAwaitNoWrites(timeoutMs: number, ...states: FakeServerState[]): Promise<unknown> {
  const runtime = new FakeRuntime(["zk1"]).withArguments({ ensemble: (side) => fakeEnsemble(side, ["zk1"]) });
  runtime.host("zk1").dial = async () =>
    createFakeServerSocket((states.length > 1 ? states.shift() : states[0])!);
  const step = awaitNoWrites.step(
    { server: runtime.ensemble("source").server("zk1") },
    { params: { unchangedMs: 0, timeoutMs } },
  );
  return awaitNoWrites.handler.apply(createTestContext(step, runtime));
}

test("queries a server that is in an election again until it serves", async () => {
  const zxid = String(parseSrvr(SRVR_3_4_14).zxid);
  await expect(runAwaitNoWrites(5_000, "no quorum", "leader")).resolves.toEqual({ zxid });
});

test.each<[FakeServerState, string]>([
  ["no quorum", "runs without a quorum"],
  ["stopped", "nobody listens"],
])("does not treat the zxid as unchanged if the server's state is %s", async (state, found) => {
  await expect(runAwaitNoWrites(0, state)).rejects.toThrow(`zk1: the server does not serve (${found})`);
});

test("both checks of a source that keeps serving pass again when they are repeated", async () => {
  const runtime = new FakeRuntime(["zk1"]).withArguments({ ensemble: (side) => fakeEnsemble(side, ["zk1"]) });
  runtime.host("zk1").dial = async () => createFakeServerSocket("leader");
  const subject = { server: runtime.ensemble("source").server("zk1") };
  const waiting = createTestContext(
    awaitNoWrites.step(subject, { params: { unchangedMs: 0, timeoutMs: 0 } }),
    runtime,
  );
  const result = await awaitNoWrites.handler.apply(waiting);
  expect(await awaitNoWrites.handler.apply(waiting)).toEqual(result);
  const checking = {
    ...createTestContext(checkNoWritesSince.step(subject, { params: {} }), runtime),
    result: () => result!,
  };
  await checkNoWritesSince.handler.apply(checking);
  await expect(checkNoWritesSince.handler.apply(checking)).resolves.toBeUndefined();
});
