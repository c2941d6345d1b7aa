/**
 * Warns of the work that earlier runs have left undone, for `verification.ts`: servers that a cutover has left frozen, steps and
 * repointings that were deferred, and an existing target that was not handed back to its owner. Changes nothing.
 *
 * A cutover first _arms_ the fence on each server, which blocks nothing yet. It then _freezes_ the server under a
 * lease, which ends by itself, and finally _pins_ it, which lasts until a recovery or `up` releases it.
 */
import { askEach, RETHROW_FAILED } from "../../engine/ask";
import { activate, advise, OR, RECOVER, repair, UP } from "../../engine/remedy";
import { createFinding, toFinding, type Finding } from "../../zookeeper/observation/verify-serving";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { readFence, type FenceState } from "../../zookeeper/server/fence/fence";
import { listDeferredSteps } from "../prepare/deferred-steps";
import { checkReopening } from "../prepare/hand-back";
import type { MigrationContext } from "../state/context";
import { findOverdueCustody } from "../state/custody";
import { listDeferredHosts } from "../state/deferred-hosts";

export interface FencedServer {
  readonly name: string;
  readonly state: FenceState;
}

/** Lists the servers that a cutover has frozen or pinned, or has not finished releasing. */
export async function listFencedServers({ servers }: Ensemble): Promise<FencedServer[]> {
  const fences = await askEach(servers, ({ endpoint }) => readFence(endpoint), RETHROW_FAILED);
  const fenced: FencedServer[] = [];
  for (const [{ name }, answer] of fences) {
    // A fence that cannot be read is skipped. If its server does not answer, the check of the serving side reports
    // that.
    if (answer.state !== "known" || !answer.value) continue;
    const { state } = answer.value;
    if (state !== "armed") fenced.push({ name, state });
  }
  return fenced;
}

export function describeFence({ name, state }: FencedServer): Finding {
  if (state === "releasing")
    return {
      level: "warning",
      text: `${name}: thawed, but its disk or firewall has not finished undoing the cutover`,
    };
  if (state === "frozen" || state === "pinning")
    return { level: "warning", text: `${name}: frozen by a cutover; it resumes by itself at the time limit` };
  return createFinding(
    "warning",
    `${name}: frozen by an interrupted cutover;`,
    advise`it stays frozen until you run ${RECOVER} ${OR}or ${UP}`,
  );
}

export function describeDeferredSteps(context: MigrationContext): Finding[] {
  const { active } = context.history;
  const steps = listDeferredSteps(context).flat();
  const command = active === "target" ? UP : activate(active);
  return [...new Set(steps.map(({ host }) => host))].map((host) => {
    const descriptions = steps.filter((step) => step.host === host).map(({ description }) => description);
    return createFinding(
      "warning",
      `${host}: deferred while it was unreachable or broken: ${descriptions.join("; ")}.`,
      advise`Once ${repair([host], "the host")} is back, run: ${command}`,
    );
  });
}

export function describeDeferredHosts({ args, history }: MigrationContext): Finding[] {
  const command = history.active === "target" ? UP : activate(history.active);
  return args.consumers.flatMap((consumer) =>
    listDeferredHosts(history, consumer).map((host) =>
      createFinding(
        "warning",
        `${host}: deferred while it was down or broken: the repointing of ${consumer.name}.`,
        advise`Once ${repair([host], "the host")} is back, run: ${command}`,
      ),
    ),
  );
}

const HAND_BACK_OVERDUE = createFinding(
  "warning",
  "the target has yet to be handed back to its owner.",
  advise`Once all its hosts are up, and no consumer or other client uses it, run: ${activate("source")}`,
);

export async function describeOverdueHandBack(context: MigrationContext): Promise<Finding[]> {
  const custody = findOverdueCustody(context.history);
  if (!custody) return [];
  const obstacles = await checkReopening(context, custody);
  return [HAND_BACK_OVERDUE, ...obstacles.map((problem) => toFinding("warning", problem))];
}
