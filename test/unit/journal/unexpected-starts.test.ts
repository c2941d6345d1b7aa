/** A server may be started while it has to stay stopped. The next run knows where it ran, however the last ended. */
import {
  ensureServerIsDown,
  ensureServerIsDownStep,
} from "../../../core/consumers/clickhouse/steps/ensure-server-is-down";
import {
  readUnexpectedStarts,
  recordUnexpectedStart,
  settleUnexpectedStarts,
} from "../../../core/journal/unexpected-starts";
import { desired } from "../clickhouse/scene";
import { moving, worldOf } from "../consumer-scene";
import { formatSockets } from "../sockets";
import { contextOf, World } from "../world";

const SERVER = { host: "ck1", consumer: "ck", since: "move-1" };
const MOVE = moving(desired({ name: SERVER.consumer, stop: "stop it" }));
const STEP = ensureServerIsDownStep(MOVE, { name: "ck1" }, SERVER.since);

test("each ensemble that it ran on is kept, until what it wrote is brought over", async () => {
  const world = new World(["ck1"]);
  expect(await readUnexpectedStarts(world, SERVER)).toBeUndefined();
  await recordUnexpectedStart(world, SERVER, "left");
  await recordUnexpectedStart(world, SERVER, "joined");
  await recordUnexpectedStart(world, SERVER, "left");
  expect(await readUnexpectedStarts(world, SERVER)).toMatchObject({ on: ["left", "joined"], settled: false });
  await settleUnexpectedStarts(world, SERVER, (on) => on === "left");
  expect(await readUnexpectedStarts(world, SERVER)).toMatchObject({ on: ["joined"], settled: false });
  await settleUnexpectedStarts(world, SERVER, () => true);
  expect(await readUnexpectedStarts(world, SERVER)).toMatchObject({ settled: true });
  await recordUnexpectedStart(world, SERVER, "left");
  expect(await readUnexpectedStarts(world, SERVER)).toMatchObject({ on: ["left"], settled: false });
});

test("what an earlier move's fence found is no longer true", async () => {
  const world = new World(["ck1"]);
  await recordUnexpectedStart(world, SERVER, "left");
  expect(await readUnexpectedStarts(world, { ...SERVER, since: "move-2" })).toBeUndefined();
});

test("stopped, and cut off before anybody heard of it: the next look still tells on what it ran", async () => {
  const world = worldOf(MOVE, ["ck1"]);
  const host = world.host("ck1");
  let runs = true;
  host.answer = (text) => {
    if (text === "stop it") {
      runs = false;
      throw new Error("the connection is gone");
    }
    return formatSockets(text, { listener: runs ? 7 : undefined, peers: ["10.0.0.11:2181"] }) ?? "";
  };
  const down = ensureServerIsDown.handler;
  await expect(down.apply(contextOf(STEP, world))).rejects.toThrow("the connection is gone");
  expect(await down.observe(contextOf(STEP, world))).toMatchObject({
    done: true,
    result: { ranOn: "connected to 10.0.0.11:2181" },
  });
});
