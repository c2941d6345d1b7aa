/**
 * Folds the staged files into one snapshot, with an offline start of the newer ZooKeeper. That takes longer for larger
 * trees, so we do it while the origin serves.
 */
import type { Step } from "../../engine/step";
import { defineStep } from "../define-step";
import { TTL_SETTINGS } from "./copy-set";
import { stagingOf, type MoveArgs, type MoveFacts } from "./move";
import { foldedSnapshot, foldOffline } from "./offline-start";
import { stage } from "./stage";

interface Args {
  /** Folder with the staged files. */
  readonly staging: string;
  /** The unpacked release to fold with. */
  readonly home: string;
  readonly runAs: string;
  readonly maxHeap: string;
  readonly juteMaxBuffer: number;
}

export interface Folded {
  /** The snapshot, on the host that folds. */
  readonly path: string;
}

export function compactStep({ origin, destination }: MoveArgs, facts: MoveFacts): Step {
  const { side, server } = facts.foldOn;
  const { home, runAs, maxHeap } = side.managed;
  return compact.step({
    host: server.name,
    args: {
      staging: stagingOf(facts),
      home,
      runAs,
      maxHeap,
      juteMaxBuffer: Math.max(origin.juteMaxBuffer, destination.juteMaxBuffer, 64 << 20),
    },
    says: `fold the set into one snapshot with ZooKeeper ${side.version}, offline`,
  });
}

export const compact = defineStep<Args, Folded>({
  kind: "zk.fold",
  id: "fold",
  async observe({ applied, host, args, result }) {
    const path = applied
      ? await foldedSnapshot(host, args.staging, BigInt(result(stage).lastZxid))
      : undefined;
    return { done: path !== undefined, found: path ?? "not folded" };
  },
  async apply({ host, args: { staging, ...release }, result }) {
    const { lastZxid, trustEmpty, settings: needed } = result(stage);
    // The result may come from a journal. Other lines could make the server load other classes, or open other folders.
    const settings = Object.values(TTL_SETTINGS).filter((line) => needed.includes(line));
    const set = { folder: staging, trustEmpty, settings, lastZxid: BigInt(lastZxid) };
    return { path: await foldOffline(host, { ...release, ...set }) };
  },
});
