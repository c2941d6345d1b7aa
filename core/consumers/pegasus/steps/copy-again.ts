/**
 * Copies what a meta wrote after it was stopped and started again, for example by its host's boot: Pegasus has accepted
 * it, and it is newer than the copy.
 */
import type { Direction } from "../../driver";
import { NeedsDecision } from "../../../engine/advice";
import type { Step } from "../../../engine/step";
import { settleUnexpectedStarts } from "../../../journal/unexpected-starts";
import { defineStep, type Work } from "../../../zookeeper/define-step";
import { copyAndVerify, treeOf } from "../../../zookeeper/tree";
import { hostsListOf } from "../config";
import type { Pegasus } from "../observe";
import { namesServers } from "../read/judge";
import { downId, ensureMetaIsDown } from "./ensure-meta-is-down";

interface Args {
  readonly to: "source" | "target";
  readonly roots: readonly string[];
  readonly excluded: readonly string[];
  readonly consumer: string;
  /** Id of the move that stopped the metas. */
  readonly since?: string;
  readonly acceptLost: boolean;
  /** Names of their hosts. */
  readonly metas: readonly string[];
  /** Servers of the ensemble that is left, and of the one that is joined. */
  readonly left: string;
  readonly joined: string;
}

/** @param options `root` of the metadata, and the `queue` of the metas for their lock, which is never copied */
export function copyAgainStep(
  { desired, facts }: Pegasus,
  { from, to, root, queue }: Direction & { readonly root: string; readonly queue: string },
): Step {
  return copyAgain.step({
    id: `copy again ${desired.name}`,
    host: facts.metas[0]?.name ?? "ops",
    args: {
      to: to.side,
      roots: [root],
      excluded: [queue],
      consumer: desired.name,
      since: facts.fencedBy,
      acceptLost: desired.acceptLost,
      metas: facts.metas.map(({ name }) => name),
      left: hostsListOf(from),
      joined: hostsListOf(to),
    },
    says: "copy again, if a meta was started since and wrote there",
  });
}

export const copyAgain = defineStep<Args>({
  kind: "pg.copyAgain",
  async observe(work) {
    if (work.applied) return { done: true, found: "copied again" };
    const { elsewhere } = startedSince(work);
    return elsewhere.length === 0
      ? { done: true, found: "no meta was started since the copy" }
      : { done: false, found: `${elsewhere.join(", ")} was started since the copy` };
  },
  async apply(work) {
    const { args, world, say } = work;
    const { elsewhere, joined } = startedSince(work);
    // If the run has started over, `look` was not called before this.
    if (elsewhere.length === 0) return {};
    if (joined.length === 0) {
      say(`${elsewhere.join(", ")} was started since the copy: copying what it may have written`);
      const from = world.ensemble(args.to === "target" ? "source" : "target");
      const copied = await copyAndVerify(treeOf(world, { ...args, from, to: world.ensemble(args.to) }), say);
      await settle(work);
      return copied;
    }
    if (args.acceptLost) {
      say(`left behind, as accepted: what ${elsewhere.join(", ")} may have written elsewhere`);
      await settle(work);
      return { leftBehind: elsewhere };
    }
    throw new NeedsDecision(
      `${elsewhere.join(", ")} ran on ${args.left} and ${joined.join(", ")} on ${args.joined} at the same time: ` +
        "found two clusters' metadata, expected one. Compare " +
        "the tables of both. acceptLost: true keeps those of the side that is joined, and gives up those of the other. Leave " +
        "active as it is: with acceptLost, a move to the other side copies over its tables.",
    );
  },
});

/** Metas that were found running: on the ensemble that is joined, or on another one or an unknown one. */
function startedSince({ args, result }: Work<Args>): {
  readonly joined: readonly string[];
  readonly elsewhere: readonly string[];
} {
  const starts = args.metas.flatMap((name) => {
    const { ranOn = [], settled } = result(ensureMetaIsDown, downId(name));
    return settled === true ? [] : ranOn.map((on) => ({ name, isJoined: namesServers(on, args.joined) }));
  });
  return {
    joined: starts.filter(({ isJoined }) => isJoined).map(({ name }) => name),
    elsewhere: starts.filter(({ isJoined }) => !isJoined).map(({ name }) => name),
  };
}

/** That a meta ran on the joined ensemble stays recorded until it is repointed. It is needed for rolling back. */
async function settle({ args, world }: Work<Args>): Promise<void> {
  const { consumer, since, joined } = args;
  const isSettled = (on: string) => !namesServers(on, joined);
  await Promise.all(
    args.metas.map((host) => settleUnexpectedStarts(world, { host, consumer, since }, isSettled)),
  );
}
