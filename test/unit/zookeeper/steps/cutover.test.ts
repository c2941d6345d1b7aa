/** The cutover step with the real relay, between fake hosts and a fake leader of the new ensemble. */
import { leader, readFakeReplicationStatus } from "../relay/fake-leader";
import { parseTxn } from "../../../../core/zookeeper/protocol/files/txn";
import { OpCode } from "../../../../core/zookeeper/protocol/files/txn-types";
import { cutover, cutoverStep } from "../../../../core/zookeeper/steps/cutover/cutover";
import { endRelay } from "../../../../core/zookeeper/steps/cutover/running-relay";
import { FACTS, fenceSource, MOVE, STAGED_ZXID } from "./fenced-source";

type Source = Awaited<ReturnType<typeof fenceSource>>;

/**
 * Applies the cutover step and then ends the relay, so that the next call starts a new relay, as a new process would.
 */
function runCutover({ runtime, toContext }: Source) {
  return cutover.handler.apply(toContext(cutoverStep(MOVE, FACTS))).finally(() => endRelay(runtime));
}

const countRelayedDeletes = () =>
  leader.log.filter((payload) => parseTxn(payload).type === OpCode.delete).length;
const FOLLOWER = { reported: 5, logged: 8 };

test("relays the rest of the stopped leader's log, and returns its last zxid", async () => {
  const source = await fenceSource({ reported: 8, logged: 8 }, FOLLOWER, FOLLOWER);
  expect(await runCutover(source)).toMatchObject({ lastZxid: "8" });
  expect(countRelayedDeletes()).toBe(3);
});

test("refuses logs that all end before the zxid that a server reported", async () => {
  const source = await fenceSource({ reported: 8, logged: 5 }, { logged: 5 }, { logged: 5 });
  await expect(runCutover(source)).rejects.toMatchObject({ code: "logs-end-before-server" });
});

test("refuses if the followers logged more than a leader that no longer reported a zxid", async () => {
  const source = await fenceSource({ logged: 5 }, FOLLOWER, FOLLOWER);
  await expect(runCutover(source)).rejects.toThrow(
    /old1: found a log that ends at 0x5, while old\d logged up to 0x8 and old\d logged up to 0x8/,
  );
  expect(leader.log.map((payload) => parseTxn(payload).type)).not.toContain(OpCode.closeSession);
});

test("refuses if a transaction has another body on the new ensemble", async () => {
  leader.alter = (payload) => {
    if (payload.includes("/znode-6")) payload.write("/other-6", payload.indexOf("/znode-6"));
  };
  const source = await fenceSource({ reported: 8, logged: 8 }, FOLLOWER, FOLLOWER);
  await expect(runCutover(source)).rejects.toThrow(/delete \/other-6 .* with other data.*\[live-diverged\]/);
});

test("can be repeated after it has ended the sessions, and relays nothing twice", async () => {
  const source = await fenceSource({ reported: 8, logged: 8 }, FOLLOWER, FOLLOWER);
  await runCutover(source);
  expect(await runCutover(source)).toMatchObject({ lastZxid: "8" });
  const { position, sessions } = readFakeReplicationStatus(BigInt(STAGED_ZXID));
  expect({ position, open: sessions.open.size, deletes: countRelayedDeletes() }).toEqual({
    position: 8n,
    open: 0,
    deletes: 3,
  });
});

test("can be repeated if only some of the sessions were ended", async () => {
  const source = await fenceSource({ reported: 8, logged: 8 }, FOLLOWER, FOLLOWER);
  await runCutover(source);
  leader.log.length = leader.log.findIndex((payload) => parseTxn(payload).type === OpCode.closeSession) + 1;
  expect(readFakeReplicationStatus(BigInt(STAGED_ZXID)).sessions.open.size).toBeGreaterThan(0);
  expect(await runCutover(source)).toMatchObject({ lastZxid: "8" });
  expect(readFakeReplicationStatus(BigInt(STAGED_ZXID)).sessions.open.size).toBe(0);
});
