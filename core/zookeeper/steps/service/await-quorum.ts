/** Waits until the started servers form one ensemble, with one leader and every other server synced. */
import { z } from "zod";
import type { Stage, Step } from "../../../engine/step";
import { listServerNames, type Ensemble, type Server } from "../../server/ensemble";
import type { StartOrder } from "../../server/member-data";
import { awaitAllServersJoined, observeAllServersJoined } from "../../server/quorum";
import { listLateJoiners } from "../../server/start-order";
import { defineEnsembleStep, nameParam } from "../definition/define-step";
import { getLeaseRemainingMs } from "../fence/freeze";

/**
 * Plans the wait for one leader and synced followers.
 * @param via the host under which progress and the journal show this step
 */
export function awaitQuorumStep(ensemble: Ensemble, via: Pick<Server, "name">, timeoutMs: number): Step {
  const servers = listServerNames(ensemble);
  return awaitQuorum.step(
    { ensemble },
    { id: `joined ${servers.join(" ")}`, host: via.name, params: { servers, timeoutMs } },
  );
}

export const awaitQuorum = defineEnsembleStep({
  kind: "zk.awaitQuorum",
  role: "check",
  preview: { name: "whether the servers form a quorum", runs: "unlessHostsChange" },
  params: z.object({ servers: z.array(nameParam), timeoutMs: z.number() }),
  describe: ({ params }) => ({
    action: `wait for one leader and ${params.servers.length - 1} synced followers`,
  }),
  observe: ({ ensemble, params }) => observeAllServersJoined(ensemble.selectServers(params.servers)),
  apply: ({ ensemble, params: { servers, timeoutMs }, maxWaitMs = Infinity, resultIfAny }) =>
    awaitAllServersJoined(
      ensemble.selectServers(servers),
      Math.min(timeoutMs, maxWaitMs, getLeaseRemainingMs({ resultIfAny })),
    ),
});

/**
 * Plans how the members without data join once the others are started. Before each member starts, all running members
 * must have synced with a leader, unless they are too few to elect one. The caller waits for the last member.
 *
 * @param planStart returns the stages that start one member
 */
export function planEmptyMemberJoins(
  ensemble: Ensemble,
  order: StartOrder,
  { planStart, timeoutMs }: { readonly planStart: (name: string) => Stage[]; readonly timeoutMs: number },
): Stage[] {
  return listLateJoiners(ensemble, order).flatMap(({ name, awaited }): Stage[] => [
    { phase: "start", steps: awaited ? [awaitQuorumStep(awaited, { name }, timeoutMs)] : [] },
    ...planStart(name),
  ]);
}
