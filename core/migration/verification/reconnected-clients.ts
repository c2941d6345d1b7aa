/**
 * Reports the clients that have not reconnected to their preserved sessions, once after each cutover. The check may take
 * seconds, so it is left to the operation that repoints the last consumer.
 */
import { buildStages } from "../../engine/step";
import {
  checkReconnected,
  checkReconnectedStep,
  describeReconnected,
} from "../../zookeeper/steps/cutover/check-reconnected";
import type { MigrationSession } from "../session/open";
import { listUnsettledConsumers } from "../state/context";
import type { History } from "../state/history";

export async function reportReconnectedClients(session: MigrationSession, history: History): Promise<void> {
  const { active, runs, finalized } = history;
  if (finalized || !history.isSettledOn(active)) return;
  const move = history.findLastMoveTo(active);
  if (!move) return;
  if (listUnsettledConsumers({ args: session.args, history }).length > 0) return;
  const runsSinceMove = runs.slice(runs.indexOf(move));
  const isAlreadyChecked = runsSinceMove.some((run) => checkReconnected.findResult(run));
  if (isAlreadyChecked) return;

  const step = checkReconnectedStep(move, session.runtime.ensemble(active));
  if (!step) return;
  const run = await session.run({
    title: "check that the clients have reconnected",
    operation: { kind: "maintenance" },
    stages: buildStages("clean up", [step]),
  });
  const result = checkReconnected.findResult(run);
  if (!result) return;
  for (const line of describeReconnected(result)) session.progress.log(line);
}
