/**
 * A consumer's server may start while it should stay stopped. The next run must learn which ensemble the server used,
 * even if the previous run was killed.
 */
import {
  ensureServerIsDown,
  ensureServerIsDownStep,
} from "../../../core/consumers/clickhouse/steps/ensure-server-is-down";
import {
  readUnexpectedStarts,
  recordUnexpectedStart,
  settleUnexpectedStarts,
} from "../../../core/journal/unexpected-starts";
import { buildClickHouseArgs } from "../clickhouse/fake-server";
import { fakeConsumerMove, fakeConsumerRuntime } from "../consumers/fake-move";
import { fakeSockets } from "../sockets";
import { createTestContext, FakeRuntime } from "../runtime";

const SERVER = { host: "ck1", consumer: "ck", since: "move-1" };
const MOVE = fakeConsumerMove(buildClickHouseArgs({ name: SERVER.consumer, stop: "stop it" }));
const STEP = ensureServerIsDownStep(MOVE, { name: "ck1" }, SERVER.since);

test("keeps each ensemble that the server used until its writes there are settled", async () => {
  const runtime = new FakeRuntime(["ck1"]);
  expect(await readUnexpectedStarts(runtime, SERVER)).toBeUndefined();
  await recordUnexpectedStart(runtime, SERVER, "left");
  await recordUnexpectedStart(runtime, SERVER, "joined");
  await recordUnexpectedStart(runtime, SERVER, "left");
  expect(await readUnexpectedStarts(runtime, SERVER)).toMatchObject({
    on: ["left", "joined"],
    settled: false,
  });
  await settleUnexpectedStarts(runtime, SERVER, (on) => on === "left");
  expect(await readUnexpectedStarts(runtime, SERVER)).toMatchObject({ on: ["joined"], settled: false });
  await settleUnexpectedStarts(runtime, SERVER, () => true);
  expect(await readUnexpectedStarts(runtime, SERVER)).toMatchObject({ settled: true });
  await recordUnexpectedStart(runtime, SERVER, "left");
  expect(await readUnexpectedStarts(runtime, SERVER)).toMatchObject({ on: ["left"], settled: false });
});

test("ignores a record from an earlier move", async () => {
  const runtime = new FakeRuntime(["ck1"]);
  await recordUnexpectedStart(runtime, SERVER, "left");
  expect(await readUnexpectedStarts(runtime, { ...SERVER, since: "move-2" })).toBeUndefined();
});

test("still reports the ensemble if the connection was lost while the server was being stopped", async () => {
  const runtime = fakeConsumerRuntime(MOVE, ["ck1"]);
  const host = runtime.host("ck1");
  let runs = true;
  host.onUserCommand = (command) => {
    expect(command).toBe("stop it");
    runs = false;
    throw new Error("the connection is gone");
  };
  fakeSockets(host, () => ({ listener: runs ? 7 : undefined, peers: ["10.0.0.11:2181"] }));
  const down = ensureServerIsDown.handler;
  await expect(down.apply(createTestContext(STEP, runtime))).rejects.toThrow("the connection is gone");
  expect(await down.observe(createTestContext(STEP, runtime))).toMatchObject({
    done: true,
    result: { ranOn: "connected to 10.0.0.11:2181" },
  });
});
