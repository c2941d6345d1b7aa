/**
 * Replays the last transactions once `from` has stopped. This step is the live counterpart of the snapshot strategy's
 * tail step, and returns the same result.
 *
 * Consumers are restarted afterwards, so their old sessions are closed, or each consumer would wait for its own
 * ephemerals. Other clients keep their sessions (`kept-sessions.ts`) with their original timeouts (`timeouts.ts`).
 */
import { Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineMoveStep, runsOnce } from "../definition/define-step";
import { knowsContainers } from "../../server/ensemble";
import { reachesServer } from "../../protocol/files/choose-set";
import { fencedLogsParams, toFencedLogsParams, withFencedLogsCheck } from "../fence/fenced-logs";
import type { MoveArgs, MoveFacts } from "../definition/move";
import { fencedByParam, fenceIds, reachedBefore, tail, tailResult } from "../tail/tail";
import { keptIn } from "./kept-sessions";
import { ensureRelay, relayParams, retireRelay } from "./running";
import { showZxid } from "../../protocol/files/file-name";

export function cutoverStep(move: MoveArgs, facts: MoveFacts): Step {
  const { donor, compactOn } = facts;
  return cutover.step(move, {
    host: compactOn,
    params: {
      donor,
      knowsContainers: knowsContainers(move.to),
      fencedBy: fenceIds(move, facts),
      ...toFencedLogsParams(move, facts),
    },
  });
}

export const cutover = defineMoveStep({
  kind: "zk.cutover",
  id: tail.id,
  role: "copy",
  params: relayParams.extend({ fencedBy: fencedByParam, ...fencedLogsParams.shape }),
  result: tailResult,
  describe: ({ params }) => ({
    action: `replay the last transactions of ${params.donor}; end the consumers' old sessions`,
    verifies: "each transaction since the snapshot came out the same",
  }),
  observe: runsOnce("nothing is missing", "no cutover yet"),
  async apply(context) {
    const { runtime, from, params, say } = context;
    const relay = await ensureRelay(context);
    const leader = from.server(params.donor);
    const { lastZxid, end } = await withFencedLogsCheck(context, async () => {
      const finished = await relay.finish(leader);
      const where = `${leader.name}:${leader.folders.log}`;
      const problems = reachesServer(where, finished.lastZxid, reachedBefore(params.fencedBy, context));
      if (problems.length > 0) throw new Refusal(problems);
      return finished;
    });
    const ended = await relay.endSessions(keptIn(context));
    say(`${relay.progress().verified} transactions came out the same; ${ended.sessions} sessions ended`);
    for (const id of ended.brokers)
      say(
        `session ${showZxid(id)} is ended: its Kafka broker registered during the move, and registers again`,
      );
    await retireRelay(runtime, relay);
    return { lastZxid: lastZxid.toString(), zxid: ended.zxid.toString(), end };
  },
});
