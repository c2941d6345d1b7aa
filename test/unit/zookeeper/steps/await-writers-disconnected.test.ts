/** Tests the check that the paused writers have disconnected, even if some hosts of the ensemble are unreachable. */
import {
  awaitWritersDisconnected,
  awaitWritersDisconnectedStep,
} from "../../../../core/zookeeper/steps/fence/await-writers-disconnected";
import { fakeSockets } from "../../sockets";
import { createTestContext, fakeEnsemble, FakeRuntime } from "../../runtime";

const source = fakeEnsemble("source", ["zk1", "zk2"]);
const consumer = { kind: "clickhouse", name: "ck", writers: { addresses: ["10.0.0.60", "10.0.0.61"] } };
const step = awaitWritersDisconnectedStep(consumer, source);

test("names a writer that is still connected, and ignores an unreachable host", async () => {
  const runtime = new FakeRuntime(["zk1", "zk2"]).withArguments({
    ensemble: () => source,
    consumer: () => consumer,
  });
  const observeWritersDisconnected = () =>
    awaitWritersDisconnected.handler.observe(createTestContext(step, runtime));
  runtime.host("zk1").down = "no route";
  const setConnectedPeers = (peers: string[]) =>
    fakeSockets(runtime.host("zk2"), { connections: peers.map((peer) => ["10.0.0.12:2181", peer]) });
  setConnectedPeers(["10.0.0.60:4711"]);
  expect(await observeWritersDisconnected()).toEqual({
    done: false,
    found: "still connected after the pause: 10.0.0.60",
  });
  setConnectedPeers([]);
  expect(await observeWritersDisconnected()).toMatchObject({ done: true });
});
