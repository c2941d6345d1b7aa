/**
 * Finds the consumers that moves have *fenced*. A move fences a consumer in its phase `fence`, to keep it from writing, in one or
 * both of two ways: it runs the user's commands that pause the consumer's writers, or it stops the consumer's own servers. The
 * consumer stays fenced until its repointing resumes it, or the move is undone. Pure.
 */
import { userCommand } from "../../consumers/steps/command";
import type { Run } from "../../engine/journal";
import { listPhaseSteps, type Plan, type Step } from "../../engine/step";
import { awaitWritersDisconnected } from "../../zookeeper/steps/fence/await-writers-disconnected";
import { listConsumersFencedBy } from "./move-state";

/**
 * Lists the consumers that a move has begun to fence in either way, and whose repointing has not finished since. Only the journal
 * knows these names once their declarations have been removed.
 */
export function listStillFencedConsumers(runs: readonly Run[]): string[] {
  const fenced = new Set<string>();
  for (const run of runs) {
    const { operation } = run.plan;
    if (operation.kind === "move") for (const name of listConsumersFencedBy(run)) fenced.add(name);
    if (operation.kind === "repoint" && run.outcome === "done") fenced.delete(operation.consumer);
  }
  return [...fenced];
}

/** Lists the consumers whose own servers the plan stops, as opposed to only pausing their writers. */
export function listConsumersWithServersStopped(plan: Plan): string[] {
  const names = listPhaseSteps(plan, "fence")
    .filter((step) => !concernsOnlyWriters(step))
    .map(({ params }) => params["consumer"]);
  return [...new Set(names.filter((name) => typeof name === "string"))];
}

/** In the phase `fence`, a user's command is one that pauses writers. The other kind waits until they have disconnected. */
function concernsOnlyWriters({ kind }: Step): boolean {
  return kind === userCommand.kind || kind === awaitWritersDisconnected.kind;
}
