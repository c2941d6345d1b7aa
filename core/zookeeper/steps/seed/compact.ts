/**
 * Compacts the staged files into one snapshot by starting the newer ZooKeeper version offline. The duration grows with
 * the tree, so this runs while the donor still serves.
 */
import { z } from "zod";
import type { Step } from "../../../engine/step";
import { defineMoveStep } from "../definition/define-step";
import { locateStagingDirectory, getTarget, type MoveArgs, type MoveFacts } from "../definition/move";
import { findCompactedSnapshot, compactOffline } from "./offline-start";
import { fileNameParam } from "../definition/params";
import { stage } from "./stage";

export function compactStep(move: MoveArgs, { compactionHost: compactOn }: MoveFacts): Step {
  const juteMaxBuffer = Math.max(move.from.juteMaxBuffer, move.to.juteMaxBuffer, 64 << 20);
  return compact.step(move, { host: compactOn, params: { juteMaxBuffer } });
}

export const compact = defineMoveStep({
  kind: "zk.compact",
  id: "compact",
  role: "copy",
  preview: { name: "loading the copied data", runs: "never" },
  params: z.object({ juteMaxBuffer: z.number() }),
  /** The name of the compacted snapshot in the staging directory. */
  result: z.object({ name: fileNameParam }),
  describe: (move) => ({
    action: `compact the files into one snapshot with ZooKeeper ${getTarget(move).version}, offline`,
  }),
  async observe(context) {
    const { host, folder } = locateStagingDirectory(context);
    const name = context.applied
      ? await findCompactedSnapshot(host, folder, BigInt(context.result(stage).lastZxid))
      : undefined;
    return { done: name !== undefined, found: name ?? "not compacted" };
  },
  async apply(context) {
    const { host, folder } = locateStagingDirectory(context);
    const { managed } = getTarget(context);
    if (!managed) throw new Error("a target that this package did not install");
    const { lastZxid, trustEmpty, settings } = context.result(stage);
    const set = { folder, trustEmpty, settings, lastZxid: BigInt(lastZxid) };
    return { name: await compactOffline(host, { ...managed, ...context.params, ...set }) };
  },
});
