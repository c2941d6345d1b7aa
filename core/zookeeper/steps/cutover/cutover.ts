/**
 * Replays the last transactions once `from` has stopped. This step is the live counterpart of the snapshot strategy's
 * tail step, and returns the same result.
 *
 * Consumers are restarted afterwards, so their old sessions are closed, or each consumer would wait for its own
 * ephemerals. Other clients keep their sessions (`keep-sessions.ts`) with their original timeouts (`protocol/timeouts.ts`).
 */
import { Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineMoveStep, createAlwaysApplyObserver } from "../definition/define-step";
import { hasContainerSupport } from "../../server/ensemble";
import { checkLogsReachServerZxid } from "../../protocol/files/choose-file-set";
import { fencedLogsParams, toFencedLogsParams, withFencedLogsCheck } from "../fence/fenced-logs";
import type { MoveArgs, MoveFacts } from "../definition/move";
import {
  fencedByParam,
  listFenceStepIds,
  findHighestReportedZxid,
  tail,
  tailResultSchema,
} from "../tail/tail";
import { buildKeptSessionFilter } from "./keep-sessions";
import { ensureRelay, relayParams, retireRelayAfterCutover } from "./running-relay";
import { formatZxid } from "../../protocol/files/file-name";

export function cutoverStep(move: MoveArgs, facts: MoveFacts): Step {
  const { donor, compactionHost: compactOn } = facts;
  return cutover.step(move, {
    host: compactOn,
    params: {
      donor,
      supportsContainers: hasContainerSupport(move.to),
      fencedBy: listFenceStepIds(move, facts),
      ...toFencedLogsParams(move, facts),
    },
  });
}

export const cutover = defineMoveStep({
  kind: "zk.cutover",
  id: tail.id,
  role: "copy",
  params: relayParams.extend({ fencedBy: fencedByParam, ...fencedLogsParams.shape }),
  result: tailResultSchema,
  describe: ({ params }) => ({
    action: `replay the last transactions of ${params.donor}; end the consumers' old sessions`,
    verifies: "each transaction since the snapshot came out the same",
  }),
  observe: createAlwaysApplyObserver("nothing is missing", "no cutover yet"),
  async apply(context) {
    const { runtime, from, params, log: say } = context;
    const relay = await ensureRelay(context);
    const leader = from.server(params.donor);
    const { lastZxid, end } = await withFencedLogsCheck(context, async () => {
      const finished = await relay.finish(leader);
      const where = `${leader.name}:${leader.directories.log}`;
      const problems = checkLogsReachServerZxid(
        where,
        finished.lastZxid,
        findHighestReportedZxid(params.fencedBy, context),
      );
      if (problems.length > 0) throw new Refusal(problems);
      return finished;
    });
    const ended = await relay.endSessions(buildKeptSessionFilter(context));
    say(`${relay.progress().verified} transactions came out the same; ${ended.sessions} sessions ended`);
    for (const id of ended.brokers)
      say(
        `session ${formatZxid(id)} is ended: its Kafka broker registered during the move, and registers again`,
      );
    await retireRelayAfterCutover(runtime, relay);
    return { lastZxid: lastZxid.toString(), zxid: ended.zxid.toString(), end };
  },
});
