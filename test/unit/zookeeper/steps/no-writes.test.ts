/**
 * Tests the wait for writes to stop on an ensemble that keeps serving. Only a serving server can show that they have.
 */
import { noWrites } from "../../../../core/zookeeper/steps/fence/no-writes";
import { noWritesSince } from "../../../../core/zookeeper/steps/tail/no-writes-since";
import { parseSrvr } from "../../../../core/zookeeper/protocol/four-letter-words";
import { SRVR_3_4_14 } from "../../host/fourlw-recorded";
import { contextOf, fakeEnsemble, FakeRuntime } from "../../runtime";
import { answering, type State } from "../answering";

/** Runs the step against a server that goes through `states`, one for each query, and then stays in the last state. */
function waitWith(timeoutMs: number, ...states: State[]): Promise<unknown> {
  const runtime = new FakeRuntime(["zk1"]).having({ ensemble: (side) => fakeEnsemble(side, ["zk1"]) });
  runtime.host("zk1").dial = async () => answering((states.length > 1 ? states.shift() : states[0])!);
  const step = noWrites.step(
    { server: runtime.ensemble("source").server("zk1") },
    { params: { unchangedMs: 0, timeoutMs } },
  );
  return noWrites.handler.apply(contextOf(step, runtime));
}

test("queries a server that is in an election again until it serves", async () => {
  const zxid = String(parseSrvr(SRVR_3_4_14).zxid);
  await expect(waitWith(5_000, "no quorum", "leader")).resolves.toEqual({ zxid });
});

test.each<[State, string]>([
  ["no quorum", "runs without a quorum"],
  ["stopped", "nobody listens"],
])("does not treat the zxid as unchanged if the server's state is %s", async (state, found) => {
  await expect(waitWith(0, state)).rejects.toThrow(`zk1: the server does not serve (${found})`);
});

test("both checks of a source that keeps serving pass again when they are repeated", async () => {
  const runtime = new FakeRuntime(["zk1"]).having({ ensemble: (side) => fakeEnsemble(side, ["zk1"]) });
  runtime.host("zk1").dial = async () => answering("leader");
  const subject = { server: runtime.ensemble("source").server("zk1") };
  const waiting = contextOf(noWrites.step(subject, { params: { unchangedMs: 0, timeoutMs: 0 } }), runtime);
  const result = await noWrites.handler.apply(waiting);
  expect(await noWrites.handler.apply(waiting)).toEqual(result);
  const checking = {
    ...contextOf(noWritesSince.step(subject, { params: {} }), runtime),
    result: () => result!,
  };
  await noWritesSince.handler.apply(checking);
  await expect(noWritesSince.handler.apply(checking)).resolves.toBeUndefined();
});
