/**
 * Copies the last transactions to the destination after the origin was stopped. It replaces the tail of a move by
 * snapshot, and returns the same.
 *
 * Consumers are restarted after it. Their old sessions are ended, so that no consumer waits for its own ephemerals.
 * Other clients keep theirs (`kept-sessions.ts`).
 */
import { Refusal } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { defineStep, runsOnce } from "../define-step";
import { highestZxid } from "../ask";
import { reachesServer } from "../files/choose-set";
import { stopId } from "../service/stop";
import type { MoveArgs, MoveFacts } from "../snapshot/move";
import { stage } from "../snapshot/stage";
import { reachedBefore, tail, type Tail } from "../snapshot/tail";
import { relayingOf } from "./follow-step";
import { keptIn } from "./kept-sessions";
import { endRelay, leaderFollowed, runningRelay, startRelay, type Relaying } from "./running";

interface Args extends Relaying {
  /** Ids of the steps that stopped the origin's servers. */
  readonly fencedBy: readonly string[];
}

export function cutoverStep(desired: MoveArgs, facts: MoveFacts): Step {
  return cutover.step({
    host: facts.foldOn.server.name,
    args: { ...relayingOf(desired, facts), fencedBy: facts.reachableOrigin.map(stopId) },
    says: `bring the last transactions of ${facts.from.name}; end the consumers' old sessions`,
    proves: "each transaction since the snapshot came out the same",
  });
}

export const cutover = defineStep<Args, Tail>({
  kind: "zk.switchOver",
  id: tail.id,
  observe: runsOnce("nothing is missing", "not switched yet"),
  async apply(work) {
    const { world, args, result, say } = work;
    const relay = runningRelay(world) ?? (await startRelay(world, args, BigInt(result(stage).lastZxid)));
    const leader = leaderFollowed(relay, args);
    const { lastZxid, end } = await relay.finish(leader);
    // The leader may still have been writing a transaction that a quorum had already synced.
    const where = `${leader.host.name}:${leader.dataLogDir}`;
    const problems = reachesServer(where, lastZxid, reachedBefore(args.fencedBy, work));
    if (problems.length > 0) throw new Refusal(problems);
    const ended = await relay.endSessions(keptIn(work));
    say(`${relay.progress().proven} transactions came out the same; ${ended} sessions ended`);
    await endRelay(world);
    const zxid = (await highestZxid(world, args.destination)) ?? lastZxid;
    return { lastZxid: lastZxid.toString(), zxid: zxid.toString(), end };
  },
});
