/**
 * A consumer's server may start while it should stay stopped. The next run must learn which ensemble the server used,
 * even if the previous run was killed.
 */
import {
  readUnexpectedStarts,
  recordUnexpectedStart,
  settleUnexpectedStarts,
} from "../../../core/journal/unexpected-starts";
import { FakeRuntime } from "../runtime";

const SERVER = { host: "ck1", consumer: "ck", since: "move-1" };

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
