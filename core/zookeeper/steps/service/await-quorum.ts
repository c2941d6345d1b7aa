/** Waits until the started servers form one ensemble, with one leader and every other server synced. */
import { z } from "zod";
import type { Stage, Step } from "../../../engine/step";
import { isProcessUp } from "../../protocol/srvr";
import { listServerNames, type Ensemble, type Server } from "../../server/ensemble";
import { awaitAllServersJoined, observeAllServersJoined } from "../../server/quorum";
import { listLateJoiners, type StartOrder } from "../../server/start-order";
import { defineEnsembleStep, nameParam } from "../definition/define-step";
import { getLeaseRemainingMs } from "../fence/freeze";

const params = z.object({
  servers: z.array(nameParam),
  /** Whether only the running servers must join, provided that they are a quorum. */
  skipsStopped: z.literal(true).optional(),
});

type Params = z.output<typeof params>;

/**
 * Plans the wait for one leader and synced followers.
 * @param via the host under which progress and the journal show this step
 */
export function awaitQuorumStep(
  ensemble: Ensemble,
  via: Pick<Server, "name">,
  { skipsStopped }: Omit<Params, "servers"> = {},
): Step {
  const servers = listServerNames(ensemble);
  return awaitQuorum.step(
    { ensemble },
    {
      id: `joined ${servers.join(" ")}`,
      host: via.name,
      params: { servers, ...(skipsStopped && { skipsStopped }) },
    },
  );
}

export const awaitQuorum = defineEnsembleStep({
  kind: "zk.awaitQuorum",
  role: "check",
  preview: { name: "whether the servers form a quorum", runs: "unlessHostsChange" },
  params,
  describe: ({ params: { servers } }) => ({
    action: `wait for one leader and ${servers.length - 1} synced followers`,
  }),
  async observe({ applied, ensemble, params }) {
    // `apply` returns only when it has just made this very observation.
    if (applied) return { done: true, found: "one leader, and the other servers have joined it" };
    return observeAllServersJoined(await selectAwaitedServers(ensemble, params));
  },
  async apply(context) {
    const { ensemble, maxWaitMs = Infinity } = context;
    await awaitAllServersJoined(
      await selectAwaitedServers(ensemble, context.params),
      Math.min(maxWaitMs, getLeaseRemainingMs(context)),
    );
  },
});

async function selectAwaitedServers(
  ensemble: Ensemble,
  { servers, skipsStopped }: Params,
): Promise<Ensemble> {
  const started = ensemble.selectServers(servers);
  if (!skipsStopped) return started;
  const statuses = await started.status();
  const running = started.selectServers(listServerNames({ servers: statuses.filter(isProcessUp) }));
  return running.voters.servers.length >= ensemble.quorum ? running : started;
}

/**
 * Plans how the members without data join once the others are started. Before each member starts, all running members
 * must have synced with a leader, unless they are too few to elect one. The caller waits for the last member.
 *
 * @param planStart returns the stages that start one member
 */
export function planEmptyMemberJoins(
  ensemble: Ensemble,
  order: StartOrder,
  planStart: (name: string) => Stage[],
): Stage[] {
  return listLateJoiners(ensemble, order).flatMap(({ name, membersToAwait }): Stage[] => [
    { phase: "start", steps: membersToAwait ? [awaitQuorumStep(membersToAwait, { name })] : [] },
    ...planStart(name),
  ]);
}
