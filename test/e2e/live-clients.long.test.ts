/**
 * Tests clients whose connect string lists both ensembles during a live move. They must be unable to connect to the
 * destination before the cutover, and must keep their session, ephemeral znodes and writes in both directions. The
 * source is the oldest supported version, which keeps the fewest transactions for a follower and whose servers can
 * issue duplicate session ids (ZOOKEEPER-1622).
 */
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import type { Span } from "../../core/engine/timeline";
import { ensureEnsemble } from "../../core/migration/operations/install";
import type { MigrationArgs } from "../../core/migration/state/args";
import { moveData, rollBack } from "../../core/migration/operations/move";
import { directlyTo } from "../../core/host/direct";
import { probeSessionId } from "../../core/zookeeper/server/probe";
import { serverAt } from "../../core/zookeeper/protocol/client/connect";
import { connectString, ZK_CLIENT_PORT, type HostSpec } from "../lab/layout";
import { Scene } from "./direct/scene";
import { write } from "./direct/tree";
import { withCoarseClocks } from "./faults/host-clock";
import { SessionWriter } from "../lab/load/session-writer";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.bare({ scenario: "zookeeper", sourceVersion: "3.4.5", metrics: false });
});
afterAll(() => scene?.close());

const SILENT = { say: () => undefined };

test("one session survives from before the migration until after destroy", async () => {
  const { newEnsemble, lab } = scene;
  const { oldEnsemble } = lab;
  const args = scene.args((args) => {
    args["strategy"] = "live";
    args["acceptForeignClients"] = true;
    args.target["startsWithData"] = true;
  });
  const client = await SessionWriter.start(connectString([...oldEnsemble, ...newEnsemble]));
  await ensureEnsemble(args.target, SILENT);

  await move(newEnsemble, args, "target");
  await withCoarseClocks(scene, () => move(oldEnsemble, args, "source"));
  await expectOwnSessionIds();
  await move(newEnsemble, args, "target");
  await rollBack(args, SILENT);

  const { acknowledged, missing, lost, longestGapMs } = await client.end();
  console.log(`${acknowledged} writes, longest gap ${longestGapMs} ms`);
  expect({ missing, lost }).toEqual({ missing: [], lost: "" });
  expect(acknowledged).toBeGreaterThan(100);
});

test.each([
  ["is undone", false],
  ["is followed by a rollback", true],
])("the source servers issue distinct session ids after a move by snapshot that %s", async (_, isUsed) => {
  const args = scene.args((args) => (args["strategy"] = "snapshot"));
  expect((await scene.forward(args)).failed).toBe("");
  if (isUsed) await write(scene.lab.inventory.new, "/used", 1);
  const { said, failed } = await withCoarseClocks(scene, () => scene.back(args));
  expect([failed, said.includes("verify: znodes")]).toEqual(["", isUsed]);
  await expectOwnSessionIds();
});

/** Servers of 3.4.5 that have joined in the same millisecond differ only in the lower 16 bits of their ids. */
async function expectOwnSessionIds(): Promise<void> {
  const joinedAt = new Set<bigint>();
  for (const host of scene.lab.oldEnsemble)
    joinedAt.add((await probeSessionId(serverAt(clientPortOf(host)))) >> 16n);
  expect(joinedAt.size).toBe(3);
}

function clientPortOf({ address }: HostSpec) {
  return { host: directlyTo(address), port: ZK_CLIENT_PORT };
}

/** Runs a move while probing the destination's client port, which must reject clients until the cutover. */
async function move(
  destination: readonly HostSpec[],
  args: MigrationArgs,
  to: "target" | "source",
): Promise<void> {
  const over = new AbortController();
  const opened = destination.map((host) => firstOpen(host, over.signal));
  const { timeline } = await moveData(args, to, SILENT).finally(() => over.abort());
  const [follow, change] = [spanOf(timeline, "replicate"), spanOf(timeline, "cutover")];
  expect(Date.parse(follow.to)).toBeLessThanOrEqual(Date.parse(change.from));
  for (const at of await Promise.all(opened)) expect(at).toBeGreaterThanOrEqual(Date.parse(change.from));
}

function spanOf(timeline: readonly Span[], phase: Span["phase"]): Span {
  const span = timeline.find((one) => one.phase === phase);
  if (!span) throw new Error(`no phase ${phase} in ${timeline.map((one) => one.phase).join(", ")}`);
  return span;
}

/**
 * Returns the time at which the host's client port first accepted an outside connection, or Infinity if it never did.
 */
async function firstOpen({ address }: HostSpec, signal: AbortSignal): Promise<number> {
  while (!signal.aborted) {
    const isOpen = await new Promise<boolean>((resolve) => {
      const socket = connect({ host: address, port: ZK_CLIENT_PORT });
      socket.once("connect", () => (socket.destroy(), resolve(true)));
      socket.once("error", () => resolve(false));
    });
    if (isOpen) return Date.now();
    await sleep(20);
  }
  return Infinity;
}
