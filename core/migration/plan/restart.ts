/**
 * Plans the restart of servers that were kept from deleting containers and TTL znodes while they followed
 * (`zookeeper/service/expiry.ts`). It comes after the last repointing, so that no writer waits for it.
 */
import type { Plan } from "../../engine/step";
import { knowsContainers, namesIn } from "../../zookeeper/ensemble";
import { resumeExpiry, resumeExpiryStep, serversWith } from "../../zookeeper/service/expiry";
import { earlierMove } from "../../zookeeper/snapshot/earlier-move";
import type { Context } from "../context";
import { routeOfRun } from "../route";

/** @returns undefined if there is nothing to restart, or not yet */
export async function planRestart({ runtime, args, history }: Context): Promise<Plan | undefined> {
  const { active, runs } = history;
  const move = history.lastMoveTo(active);
  const source = earlierMove(history.lastMoveTo("target"))?.traits ?? {};
  if (!move || routeOfRun(move)?.strategy !== "live" || !knowsContainers(source)) return undefined;
  if (!history.isSettledOn(active) || args.consumers.some(({ name }) => history.awaitsRepointing(name)))
    return undefined;
  const earlier = runs.slice(runs.indexOf(move)).findLast(({ plan }) => plan.operation.kind === "restart");
  if (earlier?.outcome === "done") return undefined;
  const ensemble = runtime.ensemble(active);
  const begun = earlier && resumeExpiry.paramsIn(earlier.plan)?.servers;
  const servers = begun ?? namesIn({ servers: await serversWith(ensemble, "suspended") });
  if (servers.length === 0) return undefined;
  return {
    title: `restart the ${active}`,
    operation: { kind: "restart" },
    stages: [{ phase: "clean up", steps: [resumeExpiryStep(ensemble, servers)] }],
  };
}
